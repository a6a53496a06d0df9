# promtool test rules packaging/monitoring/prometheus-rules-test.yaml
rule_files: [prometheus-rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'cairn_lost_objects{job="cairn", instance="a"}'
        values: '0x5 2x20'
      - series: 'cairn_lost_objects{job="cairn", instance="b"}'
        values: '0x30'
      - series: 'cairn_condition{job="cairn", instance="a", condition="node-away", subject="b1"}'
        values: '_x5 1x20'
      - series: 'cairn_room_seconds{job="cairn", instance="a"}'
        values: '864000x60'
    alert_rule_test:
      - eval_time: 4m
        alertname: CairnObjectsLost
        exp_alerts: []
      - eval_time: 10m
        alertname: CairnObjectsLost
        exp_alerts:
          - exp_labels: {severity: critical, job: cairn}
            exp_annotations: {summary: "2 objects cannot be read", action: "'cairn status' names them. Bring back the drives that have the missing shards, or restore the objects from a backup"}
      - eval_time: 10m
        alertname: CairnNodeAway
        exp_alerts:
          - exp_labels: {severity: warning, job: cairn, subject: b1}
            exp_annotations: {summary: "Node b1 is unreachable", action: "Start it, or repair its network. If it is lost, start an empty machine with its name and a new join token, or remove it"}
      - eval_time: 40m
        alertname: CairnRoomEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: cairn}
            exp_annotations: {summary: "The drives will be full in 10d 0h 0m 0s", action: "Add drives, or delete objects"}
  - interval: 1m
    input_series:
      - series: 'up{job="cairn", instance="a"}'
        values: '1x5 0x20'
      - series: 'up{job="cairn", instance="b"}'
        values: '0x30'
      - series: 'cairn_condition{job="cairn", instance="a", condition="drive-failing", subject="b1:/mnt/disk1"}'
        values: '1x30'
      - series: 'cairn_condition{job="cairn", instance="a", condition="keys-missing", subject="a1"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 5m
        alertname: CairnDown
        exp_alerts: []
      - eval_time: 10m
        alertname: CairnDown
        exp_alerts:
          - exp_labels: {severity: critical, job: cairn}
            exp_annotations: {summary: "No node of the store responds", action: "Start them: 'systemctl start cairn'. 'journalctl -u cairn' shows why they stopped"}
      - eval_time: 10m
        alertname: CairnDriveAway
        exp_alerts:
          - exp_labels: {severity: warning, job: cairn, subject: "b1:/mnt/disk1"}
            exp_annotations: {summary: "Drive b1:/mnt/disk1 does not work", action: "'cairn status' shows what to do"}
      - eval_time: 10m
        alertname: CairnKeysMissing
        exp_alerts:
          - exp_labels: {severity: critical, job: cairn, subject: a1}
            exp_annotations: {summary: "Node a1 cannot open the encryption keys", action: "Give it the seal key (--seal-key-file), or run 'cairn keys import keys.json --passphrase @passphrase.txt' with a saved copy of the keys"}
  - interval: 1m
    input_series: []
    alert_rule_test:
      - eval_time: 10m
        alertname: CairnDown
        exp_alerts:
          - exp_labels: {severity: critical, job: cairn}
            exp_annotations: {summary: "No node of the store responds", action: "Start them: 'systemctl start cairn'. 'journalctl -u cairn' shows why they stopped"}
