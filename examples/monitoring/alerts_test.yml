# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: a take-over resets the counters, and nothing fires
    interval: 30s
    input_series:
      - series: up{job="gossamer"}
        values: 1x19 0 1x29
      - series: gossamer_ready
        values: 1x19 stale 0 1x28
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="web"}
        values: 90000+100x19 stale 0+100x29
      - series: gossamer_requests_failed_total{direction="outbound", namespace="default", service="web"}
        values: 9000+1x19 stale 0+1x29
      - series: gossamer_service_endpoints_usable{namespace="default", service="web"}
        values: 2x19 stale 0 2x28
      - series: gossamer_endpoints_unreachable
        values: 0x19 stale 1 0x28
      - series: gossamer_gossip_members{state="dead"}
        values: 0x19 stale 1 0x28
      - series: gossamer_requests_unrouted_total{reason="no_route"}
        values: 70x19 stale 0x29
      - series: gossamer_endpoint_ejections_total
        values: 70x19 stale 0x29
      - series: gossamer_state_save_failures_total
        values: 70x19 stale 0x29
      - series: gossamer_connections_refused_total
        values: 70x19 stale 0x29
      - series: gossamer_buffer_shed_total
        values: 70x19 stale 0x29
      - series: gossamer_identity_expiry_timestamp_seconds
        values: 3600x19 stale 3600x29
      - series: gossamer_identity_source_up
        values: 1x19 stale 0 1x28
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[25m])
        eval_time: 25m
        exp_samples: []

  - name: one burst of failures does not fire
    interval: 30s
    input_series:
      - series: up{job="gossamer"}
        values: 1x50
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="web"}
        values: 0+100x50
      - series: gossamer_requests_failed_total{direction="outbound", namespace="default", service="web"}
        values: 0x19 100x30
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[25m])
        eval_time: 25m
        exp_samples: []

  - name: lasting problems fire
    interval: 30s
    input_series:
      - series: up{job="gossamer"}
        values: 0x50
      - series: gossamer_ready
        values: 0x50
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="web"}
        values: 0+100x19 stale 0+100x29
      - series: gossamer_requests_failed_total{direction="outbound", namespace="default", service="web"}
        values: 0+10x19 stale 0+10x29
      - series: gossamer_service_endpoints_usable{namespace="default", service="web"}
        values: 0x50
      - series: gossamer_endpoints_unreachable
        values: 1x50
      - series: gossamer_gossip_members{state="dead"}
        values: 1x50
      - series: gossamer_requests_unrouted_total{reason="no_route"}
        values: 0+5x50
      - series: gossamer_endpoint_ejections_total
        values: 0+5x50
      - series: gossamer_state_save_failures_total
        values: 0+5x50
      - series: gossamer_connections_refused_total
        values: 0+5x50
      - series: gossamer_buffer_shed_total
        values: 0+5x50
      - series: gossamer_contained_assertions_total
        values: 0x19 1x30
      - series: gossamer_requests_shed_total
        values: 0+5x50
      - series: gossamer_mesh_connections_refused_total
        values: 0+5x50
      - series: gossamer_pod_connections_refused_total
        values: 0+5x50
      - series: gossamer_retries_no_memory_total
        values: 0+5x50
      - series: gossamer_retries_too_large_total
        values: 0+5x50
      - series: gossamer_retries_denied_total
        values: 0+5x50
      - series: gossamer_identity_expiry_timestamp_seconds
        values: 1800x50
      - series: gossamer_identity_source_up
        values: 0x50
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="GossamerNodeDown"}', value: 1 }
          - { labels: '{alertname="GossamerNodeNotReady"}', value: 1 }
          - { labels: '{alertname="GossamerRequestsFailing"}', value: 1 }
          - { labels: '{alertname="GossamerNoUsableEndpoint"}', value: 1 }
          - { labels: '{alertname="GossamerUnknownHosts"}', value: 1 }
          - { labels: '{alertname="GossamerPeerUnreachable"}', value: 1 }
          - { labels: '{alertname="GossamerMemberDead"}', value: 1 }
          - { labels: '{alertname="GossamerEndpointsEjected"}', value: 1 }
          - { labels: '{alertname="GossamerStateNotSaved"}', value: 1 }
          - { labels: '{alertname="GossamerAssertionFailed"}', value: 1 }
          - { labels: '{alertname="GossamerOverloaded"}', value: 1 }
          - { labels: '{alertname="GossamerRequestsLimited"}', value: 1 }
          - { labels: '{alertname="GossamerCertificateExpiring"}', value: 1 }
          - { labels: '{alertname="GossamerCertificatesNotRenewed"}', value: 1 }

  - name: a failing canary fires, although its service hardly fails
    interval: 30s
    input_series:
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="web", subset="v1"}
        values: 0+900x50
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="web", subset="v2"}
        values: 0+100x50
      - series: gossamer_requests_failed_total{direction="outbound", namespace="default", service="web", subset="v2"}
        values: 0+30x50
    promql_expr_test:
      - expr: count by (subset) (ALERTS{alertname="GossamerRequestsFailing", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{subset="v2"}', value: 1 }

  - name: timeouts fire if they recur for a minute, but not for one burst
    interval: 30s
    input_series:
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="agent"}
        values: 0+4x50
      - series: gossamer_requests_cancelled_total{direction="outbound", namespace="default", service="agent"}
        values: 0x19 2 4 6x28
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="polls"}
        values: 0+4x19 180+4x30
      - series: gossamer_requests_cancelled_total{direction="outbound", namespace="default", service="polls"}
        values: 0x19 100x30
    promql_expr_test:
      - expr: count by (alertname, service) (count_over_time(ALERTS{alertstate="firing", service!=""}[25m]))
        eval_time: 25m
        exp_samples: [{ labels: '{alertname="GossamerCallersGiveUp", service="agent"}', value: 1 }]

  - name: refusals and the outage of a quiet service fire, but a login does not
    interval: 1m
    input_series:
      - series: gossamer_requests_refused_total{direction="outbound", namespace="default", service="billing", caller="default/reports"}
        values: _x25 5x10
      - series: gossamer_requests_challenged_total{direction="outbound", namespace="default", service="tools", caller="default/chat"}
        values: 0+1x35
      - series: gossamer_requests_total{direction="outbound", namespace="default", service="nightly"}
        values: 7x9 8x9 9x9 10x9
      - series: gossamer_requests_failed_total{direction="outbound", namespace="default", service="nightly"}
        values: 0x9 1x9 2x9 3x9
    promql_expr_test:
      - expr: count by (alertname, service) (ALERTS{alertstate="firing", service!=""})
        eval_time: 31m
        exp_samples:
          - { labels: '{alertname="GossamerRequestsRefused", service="billing"}', value: 1 }
          - { labels: '{alertname="GossamerQuietServiceFailing", service="nightly"}', value: 1 }

  - name: a rollback fires once for all nodes, and for 30 minutes
    interval: 1m
    input_series:
      - series: gossamer_rollout_changed_timestamp_seconds{instance="a1", namespace="default", service="web", version="v2", state="rolled-back"}
        values: _x5 300x50
      - series: gossamer_rollout_changed_timestamp_seconds{instance="a2", namespace="default", service="web", version="v2", state="rolled-back"}
        values: _x5 300x50
      - series: gossamer_rollout_changed_timestamp_seconds{instance="a1", namespace="default", service="tools", version="v2", state="promoted"}
        values: _x5 300x50
    alert_rule_test:
      - alertname: GossamerRolloutRolledBack
        eval_time: 6m
        exp_alerts:
          - exp_labels: { namespace: default, service: web, version: v2, severity: warning }
            exp_annotations:
              summary: Version v2 of web was rolled back.
              description: Run `gossamer rollout status web -n default` for the reason.
      - alertname: GossamerRolloutRolledBack
        eval_time: 36m

  - name: a budget is nearly used
    interval: 1m
    input_series:
      - series: gossamer_budget_used{instance="a1", namespace="default", service="llm", policy="default/llm", limit="each", caller="default/triage"}
        values: 790 900
      - series: gossamer_budget_allowed{instance="a1", namespace="default", service="llm", policy="default/llm", limit="each", caller="default/triage"}
        values: 1000 1000
    alert_rule_test:
      - alertname: GossamerBudgetNearlyUsed
        eval_time: 0m
      - alertname: GossamerBudgetNearlyUsed
        eval_time: 1m
        exp_alerts:
          - exp_labels: { namespace: default, service: llm, policy: default/llm, limit: each, caller: default/triage, severity: warning }
            exp_annotations:
              summary: default/triage has used 90% of the budget each.
              description: Run `gossamer budgets llm -n default`.

  - name: two edits of a security policy conflict
    interval: 1m
    input_series:
      - series: gossamer_policy_security_conflicts{instance="a1"}
        values: 0 1 1
    alert_rule_test:
      - alertname: GossamerSecurityPolicyConflict
        eval_time: 1m
      - alertname: GossamerSecurityPolicyConflict
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: An edit of a security policy has lost against a concurrent one.
              description: Run `gossamer analyze` in each site, and choose one of the versions.

  - name: the job is missing
    interval: 30s
    input_series:
      - series: up{job="other"}
        values: 1x50
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="GossamerNotScraped"}', value: 1 }

  - name: nodes are told from other pods in a job with another name
    interval: 30s
    input_series:
      - series: up{job="kubernetes-pods", instance="node"}
        values: 1x19 0x10
      - series: gossamer_ready{job="kubernetes-pods", instance="node"}
        values: 1x19 stale
      - series: up{job="kubernetes-pods", instance="other"}
        values: 0x30
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: [{ labels: '{alertname="GossamerNodeDown", instance="node"}', value: 1 }]
