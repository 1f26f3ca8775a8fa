# promtool test rules deploy/prometheus/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: a healthy fleet is silent
    interval: 30s
    input_series:
      - { series: 'up{job="grapevine", instance="eu:8500"}', values: '1x40' }
      - { series: 'grapevine_zones_unreachable{instance="eu:8500"}', values: '0x40' }
      - { series: 'grapevine_members{instance="eu:8500", region="eu", state="alive"}', values: '3x40' }
      - { series: 'grapevine_origin_missing{instance="eu:8500", node="us"}', values: '0 2 0x38' }
      - { series: 'grapevine_origin_age_ms{instance="eu:8500", node="us"}', values: '800x40' }
      - { series: 'grapevine_quarantined{instance="eu:8500"}', values: '0x40' }
      - { series: 'grapevine_gossip_forward_expired{instance="eu:8500"}', values: '4x40' }
    alert_rule_test:
      - { eval_time: 15m, alertname: GrapevineDown }
      - { eval_time: 15m, alertname: GrapevineZoneUnreachable }
      - { eval_time: 15m, alertname: GrapevineMemberFailed }
      - { eval_time: 1m, alertname: GrapevineEntriesMissing }
      - { eval_time: 15m, alertname: GrapevineReadsOld }
      - { eval_time: 15m, alertname: GrapevineStateDiffers }
      - { eval_time: 15m, alertname: GrapevineWritesUnanswered }
      - { eval_time: 15m, alertname: GrapevineNobodyCopies }
  - name: a gateway that is gone
    interval: 30s
    input_series:
      - { series: 'up{job="grapevine", instance="us:8500"}', values: '1 0x40' }
      - { series: 'grapevine_zones_unreachable{instance="eu:8500"}', values: '0 1x40' }
      - { series: 'grapevine_members{instance="eu:8500", region="us", state="failed"}', values: '_ 1x40' }
      - { series: 'grapevine_members{instance="ap:8500", region="us", state="failed"}', values: '_ 1x40' }
    alert_rule_test:
      - eval_time: 3m
        alertname: GrapevineDown
        exp_alerts:
          - exp_labels: { severity: critical, job: grapevine, instance: 'us:8500' }
            exp_annotations:
              summary: 'The gateway us:8500 does not answer'
              description: 'It is down, or its machine is. Zones that it owns without a group accept no writes.'
      - eval_time: 3m
        alertname: GrapevineZoneUnreachable
        exp_alerts:
          - exp_labels: { severity: critical, instance: 'eu:8500' }
            exp_annotations:
              summary: 'Nobody takes writes for 1 zones, as eu:8500 sees it'
              description: '`grapevine zone list` says which, and why.'
      - { eval_time: 3m, alertname: GrapevineMemberFailed }
  - name: one group that restarts a server, and one that has lost one
    interval: 30s
    input_series:
      - { series: 'grapevine_group_failure_tolerance{instance="eu:8500", group="eu"}', values: '1 0 0 1x40' }
      - { series: 'grapevine_group_ballot{instance="eu:8500", group="eu"}', values: '1 2x40' }
      - { series: 'grapevine_group_failure_tolerance{instance="eu:8500", group="us"}', values: '1 0x40' }
    alert_rule_test:
      - eval_time: 10m
        alertname: GrapevineGroupAtRisk
        exp_alerts:
          - exp_labels: { severity: warning, group: us }
            exp_annotations:
              summary: 'The group us tolerates no further failure'
              description: '`grapevine group list` names the missing servers. Start or replace them.'
      - { eval_time: 10m, alertname: GrapevineGroupElections }
  - name: a clock that is ten minutes behind, as two gateways see it
    interval: 30s
    input_series:
      - { series: 'grapevine_clock_offset_ms{instance="eu:8500", node="us-1"}', values: '-600000x10' }
      - { series: 'grapevine_clock_offset_ms{instance="us:8500", node="us-1"}', values: '-600000x10' }
    alert_rule_test:
      - eval_time: 3m
        alertname: GrapevineClockWrong
        exp_alerts:
          - exp_labels: { severity: warning, node: us-1 }
            exp_annotations:
              summary: 'The clock of us-1 is wrong by 10m 0s'
              description: 'The gateways do not use it. Correct it; no restart is needed.'
  - name: a host that joins Consul after the cutover
    interval: 30s
    input_series:
      - { series: 'grapevine_migration_hosts_late{instance="eu:8500"}', values: '0x10 2x10' }
    alert_rule_test:
      - { eval_time: 4m, alertname: GrapevineHostsAtConsul }
      - eval_time: 8m
        alertname: GrapevineHostsAtConsul
        exp_alerts:
          - exp_labels: { severity: critical, instance: 'eu:8500' }
            exp_annotations:
              summary: 'The gateways do not see the instances of 2 hosts that still report to Consul'
              description: '`grapevine status` names them. Swap them, and change the image that they start from.'
  - name: a migration that nobody copies for
    interval: 30s
    input_series:
      - {
          series: 'grapevine_migration_rule_phase{instance="eu:8500", kind="kv", prefix="app/", phase="mirror"}',
          values: '1x40',
        }
      - { series: 'grapevine_migration_tail_running{instance="eu:8500"}', values: '1x10 0x30' }
    alert_rule_test:
      - { eval_time: 4m, alertname: GrapevineNobodyCopies }
      - eval_time: 12m
        alertname: GrapevineNobodyCopies
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 'No gateway copies from Consul'
              description: 'No live gateway has migration.source, or replication is paused.'
