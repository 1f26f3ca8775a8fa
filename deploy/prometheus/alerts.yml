# Alert rules for a fleet of gateways, and for one that migrates. docs/operations.md#what-to-alert-on says what to do about each.
# The gateways are scraped as the job `grapevine`, at /v1/agent/metrics?format=prometheus (deploy/prometheus/scrape.yml).
groups:
  - name: grapevine-fleet
    rules:
      - alert: GrapevineDown
        expr: up{job="grapevine"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The gateway {{ $labels.instance }} does not answer'
          description: 'It is down, or its machine is. Zones that it owns without a group accept no writes.'
      - alert: GrapevineZoneUnreachable
        expr: grapevine_zones_unreachable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Nobody takes writes for {{ $value }} zones, as {{ $labels.instance }} sees it'
          description: '`grapevine zone list` says which, and why.'
      - alert: GrapevineGroupAtRisk
        expr: min by (group) (grapevine_group_failure_tolerance) < 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'The group {{ $labels.group }} tolerates no further failure'
          description: '`grapevine group list` names the missing servers. Start or replace them.'
      - alert: GrapevineGroupElections
        expr: max by (group) (changes(grapevine_group_ballot[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: 'The group {{ $labels.group }} keeps changing its leader'
          description: 'Look for slow disks, overloaded machines and packet loss among its servers.'
      - alert: GrapevineGroupFarApart
        expr: max by (group) (grapevine_group_rtt_ms) > 10 unless on () grapevine_core_full > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Round trips in the group {{ $labels.group }} take {{ $value | humanize }} ms'
          description: 'Every write waits for one. Keep the servers of a group in one region.'
      - alert: GrapevineMemberFailed
        expr: max by (region) (grapevine_members{state="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Gateways in {{ $labels.region }} are gone'
          description: 'Start them again, or let what will not be back leave: `grapevine force-leave`.'
      - alert: GrapevineCertificateExpires
        expr: grapevine_tls_expires_soon > 0
        labels: { severity: warning }
        annotations:
          summary: 'The certificate in {{ $labels.file }} at {{ $labels.instance }} expires soon, or has expired'
          description: 'Replace it, and run `grapevine reload`.'
      - alert: GrapevineCoreFull
        expr: max by (node) (grapevine_core_full) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The core of {{ $labels.node }} is full, so its clients wait'
          description: '`grapevine top` shows them. Slow the busiest down, or give that gateway more CPU.'
      - alert: GrapevineDiskLow
        expr: max by (node) (grapevine_disk_low) > 0
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.node }} is nearly full'
          description: 'Stop the client that fills it and delete its keys, or free space (docs/incidents.md).'
      - alert: GrapevineQuotaNearlyUsed
        expr: max by (prefix) (grapevine_quota_used) >= 0.8
        labels: { severity: warning }
        annotations:
          summary: 'The keys below "{{ $labels.prefix }}" use {{ $value | humanizePercentage }} of their quota'
          description: 'Delete some, or raise grapevine.quotas.'
      - alert: GrapevineClockWrong
        expr: max by (node) (abs(grapevine_clock_offset_ms)) / 1000 > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'The clock of {{ $labels.node }} is wrong by {{ $value | humanizeDuration }}'
          description: 'The gateways do not use it. Correct it; no restart is needed.'
      - alert: GrapevineHostsLost
        expr: grapevine_light_agents_mass_failure > 0
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} has lost many light agents at once'
          description: 'Its core is full, so it may just not hear them. Their last state is kept for five minutes at most.'
      - alert: GrapevineEntriesMissing
        expr: grapevine_origin_missing > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} lacks {{ $value }} log entries of {{ $labels.node }}'
          description: 'Look at the link between them, and at both logs.'
      - alert: GrapevineReadsOld
        expr: grapevine_origin_age_ms > 10000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} is {{ $value | humanize }} ms behind {{ $labels.node }}'
          description: 'What this gateway serves of the zones of that gateway is old.'
      - alert: GrapevineConflicts
        expr: grapevine_conflicts > 0
        labels: { severity: warning }
        annotations:
          summary: 'A takeover left {{ $value }} writes behind'
          description: '`grapevine zone conflicts` shows them. They are not applied by themselves.'
      - alert: GrapevineStateDiffers
        expr: increase(grapevine_quarantined[10m]) > 0 or increase(grapevine_divergence_found[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} refused records, or differed from another gateway'
          description: 'That is a defect. docs/failures.md says what to collect.'
      - alert: GrapevineSlow
        expr: grapevine_gossip_health_score > 2 unless on () grapevine_core_full > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} hears others too late'
          description: 'Its machine is overloaded, or its network loses much.'
      - alert: GrapevineWritesUnanswered
        expr: rate(grapevine_gossip_forward_expired[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Writes that {{ $labels.instance }} forwards get no response in time'
          description: 'Look at the owner of their zone, and at the way to it.'

  - name: grapevine-migration
    rules:
      - alert: GrapevineCopyBehind
        expr: grapevine_migration_rule_lag_ms > 5000
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'The copy of "{{ $labels.prefix }}" is {{ $value | humanize }} ms behind Consul'
          description: '`grapevine migrate status` says what slows it down.'
      - alert: GrapevineNobodyCopies
        expr: >-
          count(grapevine_migration_rule_phase > 0 and grapevine_migration_rule_phase < 5) > 0
          unless sum(grapevine_migration_tail_running) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'No gateway copies from Consul'
          description: 'No live gateway has migration.source, or replication is paused.'
      - alert: GrapevineRepairsOld
        expr: grapevine_migration_rule_repairs_oldest_ms > 60000
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: 'Keys below "{{ $labels.prefix }}" have waited for their repair for more than a minute'
          description: 'Consul does not answer about them. `grapevine migrate repair` asks again.'
      - alert: GrapevineHostsAtConsul
        expr: grapevine_migration_hosts_late > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The gateways do not see the instances of {{ $value }} hosts that still report to Consul'
          description: '`grapevine status` names them. Swap them, and change the image that they start from.'
      - alert: GrapevineContestedKeys
        expr: grapevine_migration_reverse_quarantined > 0
        labels: { severity: warning }
        annotations:
          summary: '{{ $value }} keys were changed at Consul after the cutover'
          description: 'They are not replicated to Consul until you resolve them: `grapevine migrate contested`.'
      - alert: GrapevineWritesPastGateways
        expr: increase(grapevine_migration_bypass_writes[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Clients still bypass the gateways, and write directly to Consul'
          description: 'Give them the address of a gateway before the cutover (docs/migration.md).'
