# Installs Grapevine and swaps Consul: the group consul_servers one at a time, and then consul_clients in batches. Nothing starts after a
# refusal (docs/light-agents.md#with-ansible). Servers are swapped or upgraded only with the file of `grapevine migrate init`.
#
#   ansible-playbook -i INVENTORY swap.yml -e packages=$PWD/release -e server_file=$PWD/grapevine-files/grapevine-agent.hcl
#   ansible-playbook … -e server_file=$PWD/grapevine-files    # a federation: the inventory gives each server its consul_datacenter
#   ansible-playbook -i INVENTORY swap.yml -e packages=$PWD/release -e gateways=https://10.0.0.1:8501,https://10.0.0.2:8501
#   ansible-playbook … -e swap_flags=    # in place of -keep-node: the hosts get other names at Consul, and lose their sessions
#   ansible-playbook … -e finish=true    # after "grapevine migrate finish": turn Consul off, and let consul.service run Grapevine
#   ansible-playbook -i INVENTORY swap.yml -e undo=true    # hosts, then servers. -e force=true: also where that releases a lock
- name: Install on Consul's servers. An upgrade restarts the gateway
  hosts: &swapped "{{ 'consul_servers' if server_file is defined and not undo | default(false) | bool else '!all' }}"
  become: true
  gather_subset: [min]
  serial: 1
  any_errors_fatal: true
  vars: &package
    format: "{{ 'deb' if ansible_facts.pkg_mgr == 'apt' else 'rpm' }}"
    pattern: '{{ packages }}/grapevine-*-{{ ansible_facts.architecture }}.{{ format }}'
  tasks:
    # Also before the installation: a server that is down, or that an interrupted run has restarted, is the one that the group can lose.
    - &whole
      name: Wait until the gateways' group can lose a server
      ansible.builtin.shell: |
        if [ -e /etc/grapevine-finished ]; then unit=consul; else unit=grapevine-agent; systemctl is-enabled --quiet $unit || exit 0; fi
        pid=$(systemctl show --value --property=MainPID $unit)
        database=$(readlink /proc/"$pid"/fd/* | grep -m 1 '/grapevine\.db$') || { echo 'the gateway does not run'; exit 1; }
        cd "${database%/*}" && exec /opt/grapevine/node/bin/node -e '
          http.get({ socketPath: "api.sock", path: "/v1/grapevine/ready", signal: AbortSignal.timeout(5000) }, async (response) => {
            const why = (await response.toArray()).join("");
            // Until all servers have joined there is no group, and no client.
            const isUnused = fs.readFileSync("swap-state", "utf8").trim() === "joined" && why.includes("does not have the data");
            console.log(why);
            process.exit(response.statusCode === 200 || isUnused ? 0 : 1);
          })'
      delegate_to: '{{ item }}'
      loop: '{{ groups.consul_servers }}'
      when: hostvars[item].consul_datacenter | default('') == consul_datacenter | default('')
      register: ready
      until: ready.rc == 0
      retries: 60
      delay: 2
      changed_when: false
    - &install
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
    - *whole

- name: Start a gateway beside each of Consul's servers
  hosts: *swapped
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Look for the gateway's file
      ansible.builtin.stat: { path: /etc/grapevine-agent.hcl }
      register: own
    - name: Give the gateway its file, unless it has one
      ansible.builtin.copy:
        src: "{{ (server_file, consul_datacenter | mandatory, 'grapevine-agent.hcl') | path_join if server_file is directory else server_file }}"
        dest: /etc/grapevine-agent.hcl
        mode: '0600'
      diff: false
      when: own.stat.size | default(0) == 0
    - block:
        - name: Join. Consul is not touched
          ansible.builtin.systemd: { name: grapevine-agent, state: started }
      rescue:
        - name: Show why the gateway did not start
          ansible.builtin.shell: journalctl --sync; journalctl --unit=grapevine-agent --output=cat --lines=30; exit 1

- name: Give the client ports to the gateways
  hosts: *swapped
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart Consul behind the gateway, and wait until it is a healthy voter
      ansible.builtin.command:
        cmd: grapevine swap -take-ports {{ '-force' if force | default(false) | bool else '' }}
        creates: /etc/grapevine-finished
      register: moved
      changed_when: moved.stderr | default('') != ''
    - &warnings
      name: Show its warnings
      ansible.builtin.debug: { var: moved.stderr_lines }
      when: moved.stderr | default('') != ''

- name: Swap Consul's agents
  hosts: consul_clients
  become: true
  gather_subset: [min]
  serial: "{{ batch | default([1, '10%']) }}"
  any_errors_fatal: true
  vars: *package
  tasks:
    - when: not undo | default(false) | bool
      block:
        - *install
        - name: Name the gateways
          ansible.builtin.lineinfile:
            path: /etc/grapevine-agent.hcl
            regexp: '^grapevine \{ gateways = \[[^=]*\] \}$'
            line: "grapevine { gateways = {{ gateways.split(',') | to_json }} }"
            create: true
            mode: o=
          when: gateways is defined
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
              ansible.builtin.shell: test -e /etc/grapevine-finished || systemctl show --property=SourcePath consul | grep grapevine
              changed_when: false
          rescue:
            - name: Stop trying while Consul's agent runs, and show why the swap failed
              ansible.builtin.shell: |
                if systemctl is-active --quiet consul && [ ! -e /etc/grapevine-finished ] && [ ! -L /etc/systemd/system/consul.service.wants/grapevine-agent.service ]; then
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
              grapevine swap -undo {{ '-force' if force | default(false) | bool else '' }}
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

- name: Turn Consul off
  hosts: &finished "{{ 'consul_servers' if finish | default(false) | bool else '!all' }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    # The gateway writes swap-state-unneeded by the rule of "migrate finish". News of another datacenter takes up to 10 s.
    - name: Check that no datacenter needs Consul, unless it is off already
      ansible.builtin.shell: |
        if grep -qxE 'final|consul-off' /var/lib/grapevine-agent/swap-state; then
          [ -e /var/lib/grapevine-agent/swap-state-unneeded ] && exit 0
          systemctl is-active --quiet grapevine-consul || systemctl is-enabled --quiet grapevine-consul || exit 0
        fi
        echo 'Consul may still be needed: run "grapevine migrate finish" in every datacenter. It says what is left'; exit 1
      register: unneeded
      until: unneeded.rc == 0
      retries: 10
      delay: 2
      changed_when: false
    - name: Stop Consul
      ansible.builtin.command:
        cmd: systemctl disable --now grapevine-consul
        removes: /etc/systemd/system/grapevine-consul.service

- name: Let consul.service run the gateways
  hosts: *finished
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - *whole
    - &finish
      name: Restart the agent as consul.service
      ansible.builtin.command: { cmd: grapevine swap -finish, creates: /etc/grapevine-finished }
    - *whole

- name: Let consul.service run the light agents
  hosts: "{{ 'consul_clients' if finish | default(false) | bool else '!all' }}"
  become: true
  gather_facts: false
  serial: "{{ batch | default([1, '10%']) }}"
  any_errors_fatal: true
  tasks:
    - *finish

- name: Give the client ports back to Consul's servers
  hosts: "{{ 'consul_servers' if undo | default(false) | bool else '!all' }}"
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart Consul with its own unit, where a gateway has joined
      ansible.builtin.command:
        cmd: grapevine swap -undo {{ '-force' if force | default(false) | bool else '' }}
        removes: /etc/systemd/system/multi-user.target.wants/grapevine-agent.service
      register: moved
    - *warnings
