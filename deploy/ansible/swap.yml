# Installs Grapevine and swaps Consul's client agents in batches (docs/light-agents.md#with-ansible). No batch starts after a refusal.
#
#   ansible-playbook -i INVENTORY swap.yml -e packages=$PWD/release -e gateways=https://10.0.0.1:8501,https://10.0.0.2:8501
#   ansible-playbook … -e swap_flags=    # in place of -keep-node: the hosts get other names at Consul, and lose their sessions
#   ansible-playbook -i INVENTORY swap.yml -e undo=true    # -e force=true: also where that releases a lock
- name: Swap Consul's agents
  hosts: consul_clients
  become: true
  gather_subset: [min]
  serial: "{{ batch | default([1, '10%']) }}"
  any_errors_fatal: true
  vars:
    format: "{{ 'deb' if ansible_facts.pkg_mgr == 'apt' else 'rpm' }}"
    pattern: '{{ packages }}/grapevine-*-{{ ansible_facts.architecture }}.{{ format }}'
  tasks:
    - when: not undo | default(false) | bool
      block:
        - name: Find the package
          ansible.builtin.assert:
            that: query('fileglob', pattern) | length == 1
            fail_msg: 'Exactly one file must match {{ pattern }}'
        - name: Copy it
          ansible.builtin.copy:
            src: "{{ lookup('fileglob', pattern) }}"
            dest: /var/cache/grapevine.{{ format }}
            mode: '0644'
        - name: Install the .deb
          ansible.builtin.apt: { deb: /var/cache/grapevine.deb }
          when: format == 'deb'
        - name: Install the .rpm, which is not signed
          ansible.builtin.dnf: { name: /var/cache/grapevine.rpm, disable_gpg_check: true }
          when: format == 'rpm'
        - name: Name the gateways
          ansible.builtin.lineinfile:
            path: /etc/grapevine-agent.hcl
            regexp: '^grapevine \{ gateways = \[[^=]*\] \}$'
            line: "grapevine { gateways = {{ gateways.split(',') | to_json }} }"
            create: true
            group: consul
            mode: '0640'
        - name: Set the flags of the swap
          ansible.builtin.lineinfile:
            path: /etc/default/grapevine-agent
            regexp: '^SWAP_FLAGS='
            line: 'SWAP_FLAGS={{ swap_flags }}'
            create: true
            mode: '0644'
          when: swap_flags is defined
        - block:
            - name: Swap. The unit enables itself once it has the ports
              ansible.builtin.systemd: { name: grapevine-agent, state: started }
            - name: Check that consul.service is the stand-in
              ansible.builtin.shell: systemctl show --property=SourcePath consul | grep grapevine
              changed_when: false
          rescue:
            - name: Stop trying while Consul's agent runs, and show why the swap failed
              ansible.builtin.shell: |
                if systemctl is-active --quiet consul && [ ! -L /etc/systemd/system/consul.service.wants/grapevine-agent.service ]; then
                  systemctl disable --now grapevine-agent; systemctl start consul
                fi
                journalctl --sync; journalctl --unit=grapevine-agent --output=cat --lines=30; exit 1

    - when: undo | default(false) | bool
      block:
        - name: Look for a swap
          ansible.builtin.stat: { path: /etc/systemd/system/multi-user.target.wants/grapevine-agent.service }
          register: enabled
        - name: Give the registrations back
          ansible.builtin.command:
            chdir: /
            cmd: >-
              runuser -u consul -- sh -ac '[ ! -r /etc/consul.d/consul.env ] || . /etc/consul.d/consul.env;
              exec grapevine swap -config-dir=/etc/consul.d -config-file=/etc/grapevine-agent.hcl -undo
              {{ '-force' if force | default(false) | bool else '' }}'
          register: undone
          failed_when: undone.rc != 0 and 'nothing to undo' not in undone.stderr
          when: enabled.stat.exists
        - name: Show its warnings
          ansible.builtin.debug: { var: undone.stderr_lines }
          when: undone.stderr | default('') != ''
        - name: Disable the light agent
          ansible.builtin.command: systemctl disable --now grapevine-agent
          when: enabled.stat.exists
        - name: Start Consul's agent
          ansible.builtin.systemd: { name: consul, enabled: true, state: started }
