# Checks that each alert fires when it should, and not in similar harmless situations. Each case uses a separate
# `job` label. Run with: promtool test rules alerts_test.yml

rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: causes of alerts
    interval: 1m
    input_series:
      - {series: 'up{job="codemojex-down", instance="a"}', values: "1x5 0x30"}
      - {series: 'codemojex_activity_age_seconds{job="codemojex-down", part="scoring"}', values: "1x40"}
      - {series: 'codemojex_server_up{job="outage", server="database", instance="a"}', values: "0x40"}
      - {series: 'codemojex_server_up{job="outage", server="database", instance="b"}', values: "0x40"}
      - {series: 'codemojex_server_writable{job="read-only", server="database"}', values: "0x40"}
      - {series: 'codemojex_longest_wait_seconds{job="read-only", queue="cm"}', values: "0+60x40"}
      - {series: 'codemojex_webhook_up{job="wrong-address", instance="a"}', values: "0x40"}
      - {series: 'codemojex_webhook_up{job="wrong-address", instance="b"}', values: "0x18 1 0x20"}
      - {series: 'codemojex_public_url_up{job="dead-proxy"}', values: "1x5 0x12 stale 0x20"}
      - {series: 'codemojex_updates_total{job="no-guess-accepted", outcome="postponed"}', values: "0+2x40"}
      - {series: 'codemojex_polling_behind_seconds{job="outgrown"}', values: "0x18 1 61x20"}
      - {series: 'codemojex_polling_behind_seconds{job="read-only"}', values: "0+60x40"}
      - {series: 'up{job="codemojex-bots-alone", instance="a"}', values: "1x40"}
      - {series: 'codemojex_webhook_up{job="codemojex-bots-alone"}', values: "1x40"}
      - {series: 'up{job="codemojex-never-polled", instance="a"}', values: "1x40"}
      - {series: 'codemojex_activity_age_seconds{job="codemojex-never-polled", part="scoring"}', values: "1x40"}
      - {series: 'codemojex_activity_age_seconds{job="hung", part="polling"}', values: "0+60x40"}
      - {series: 'codemojex_longest_wait_seconds{job="too-few-workers", queue="cm"}', values: "0+60x40"}
      - {series: 'codemojex_queue_paused{job="too-few-workers"}', values: "0x40"}
      - {series: 'codemojex_oldest_job_seconds{job="read-only", queue="cm"}', values: "0+60x40"}
      - {series: 'codemojex_oldest_job_seconds{job="locked-room", queue="cm"}', values: "0+60x40"}
      - {series: 'codemojex_oldest_job_seconds{job="tapped-flood", queue="cm.updates"}', values: "45x40"}
      - {series: 'codemojex_activity_age_seconds{job="hung-handlers", part="updates"}', values: "0+60x40"}
      - {series: 'codemojex_oldest_message_seconds{job="silent"}', values: "0+60x40"}
      - {series: 'codemojex_queue_jobs{job="dead", queue="cm", state="dead"}', values: "2x40"}
      - {series: 'codemojex_updates_total{job="bug", outcome="failed"}', values: "0x10 1x30"}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="CodemojexProcessDown", job="codemojex-down"}', value: 1}
          - {labels: '{alertname="CodemojexServerUnavailable", job="outage"}', value: 1}
          - {labels: '{alertname="CodemojexServerReadOnly", job="read-only"}', value: 1}
          - {labels: '{alertname="CodemojexWebhookFails", job="wrong-address"}', value: 1}
          - {labels: '{alertname="CodemojexMiniAppDown", job="dead-proxy"}', value: 1}
          - {labels: '{alertname="CodemojexUpdatesPostponed", job="no-guess-accepted"}', value: 1}
          - {labels: '{alertname="CodemojexPollingBehind", job="outgrown"}', value: 1}
          - {labels: '{alertname="CodemojexNoWorker", job="codemojex-bots-alone"}', value: 1}
          - {labels: '{alertname="CodemojexNoWorker", job="codemojex-never-polled"}', value: 1}
          - {labels: '{alertname="CodemojexNoWorker", job="hung"}', value: 1}
          - {labels: '{alertname="CodemojexLongWait", job="too-few-workers"}', value: 1}
          - {labels: '{alertname="CodemojexRoomBehind", job="locked-room"}', value: 1}
          - {labels: '{alertname="CodemojexRoomBehind", job="tapped-flood"}', value: 1}
          - {labels: '{alertname="CodemojexNoWorker", job="hung-handlers"}', value: 1}
          - {labels: '{alertname="CodemojexMessagesLate", job="silent"}', value: 1}
          - {labels: '{alertname="CodemojexDeadJobs", job="dead"}', value: 1}
          - {labels: '{alertname="CodemojexUpdatesFail", job="bug"}', value: 1}

  - name: harmless cases
    interval: 1m
    input_series:
      - {series: 'up{job="codemojex", instance="a"}', values: "1x40"}
      - {series: 'codemojex_activity_age_seconds{job="codemojex", instance="a", part="scoring"}', values: "0+60x40"}
      - {series: 'codemojex_activity_age_seconds{job="codemojex", instance="b", part="scoring"}', values: "1x40"}
      - {series: 'codemojex_activity_age_seconds{job="codemojex", instance="b", part="polling"}', values: "1x40"}
      - {series: 'codemojex_server_up{job="one-link-broken", server="redis", instance="a"}', values: "0x40"}
      - {series: 'codemojex_server_up{job="one-link-broken", server="redis", instance="b"}', values: "1x40"}
      - {series: 'codemojex_server_writable{job="one-old-link", server="redis", instance="a"}', values: "0x40"}
      - {series: 'codemojex_server_writable{job="one-old-link", server="redis", instance="b"}', values: "1x40"}
      - {series: 'codemojex_webhook_up{job="one-late-bot", instance="a"}', values: "0x40"}
      - {series: 'codemojex_webhook_up{job="one-late-bot", instance="b"}', values: "1x40"}
      - {series: 'codemojex_public_url_up{job="one-host-cut-off", instance="a"}', values: "0x40"}
      - {series: 'codemojex_public_url_up{job="one-host-cut-off", instance="b"}', values: "1x40"}
      - {series: 'codemojex_updates_total{job="server-restarted", outcome="postponed"}', values: "0x17 9x23"}
      - {series: 'codemojex_polling_behind_seconds{job="catching-up"}', values: "0x19 55 0x20"}
      - {series: 'codemojex_longest_wait_seconds{job="all-paused", queue="cm"}', values: "0+60x40"}
      - {series: 'codemojex_queue_paused{job="all-paused"}', values: "1x40"}
      - {series: 'codemojex_longest_wait_seconds{job="one-long-turn", queue="cm"}', values: "1x19 90 1x20"}
      - {series: 'codemojex_oldest_job_seconds{job="young-flood", queue="cm"}', values: "20x40"}
      - {series: 'codemojex_oldest_job_seconds{job="room-resumed", queue="cm"}', values: "0x19 900 0x20"}
      - {series: 'codemojex_oldest_message_seconds{job="busy-chat"}', values: "90x40"}
      - {series: 'codemojex_queue_jobs{job="backlog", queue="cm", state="waiting"}', values: "50000x40"}
      - {series: 'codemojex_updates_total{job="refusals", outcome="rejected"}', values: "0+100x40"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}

  - name: no process at all
    input_series: []
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{alertname="CodemojexProcessDown"}', value: 1}]
