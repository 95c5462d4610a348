# Counters start at zero after each restart or reload, so the rules use only rate() and increase().
# Where a rule has a `for`, that is longer than its range, so a single burst does not fire.
groups:
  - name: gossamer
    rules:
      - alert: GossamerNodeDown
        # With the chart's annotations, the job also has other Services. So a target counts if it was a node lately.
        expr: up{job="gossamer"} == 0 or (up == 0 and on (job, instance) last_over_time(gossamer_ready[1d]))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }}.'
          description: Run `systemctl status gossamer` there.

      - alert: GossamerNotScraped
        expr: absent(up{job="gossamer"}) and on () absent(gossamer_ready)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Prometheus has no gossamer targets.'
          description: Add the scrape job `gossamer`.

      - alert: GossamerNodeNotReady
        expr: gossamer_ready == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.instance }} is not ready.'
          description: Run `gossamer check` there.

      - alert: GossamerRequestsFailing
        expr: |
          sum by (namespace, service, subset, version) (rate(gossamer_requests_failed_total{direction="outbound"}[2m]))
            / sum by (namespace, service, subset, version) (rate(gossamer_requests_total{direction="outbound"}[2m])) > 0.05
          and sum by (namespace, service, subset, version) (increase(gossamer_requests_failed_total{direction="outbound"}[2m])) >= 3
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests to {{ $labels.namespace }}/{{ $labels.service }}{{ with or $labels.subset $labels.version }} ({{ . }}){{ end }} fail.'
          description: Run `gossamer why` on any node.

      # A quiet service may get one call in ten minutes, which is too few for the rule above.
      - alert: GossamerQuietServiceFailing
        expr: |
          sum by (namespace, service) (increase(gossamer_requests_failed_total{direction="outbound"}[30m])) >= 3
          and sum by (namespace, service) (increase(gossamer_requests_failed_total{direction="outbound"}[30m]))
            >= 0.9 * sum by (namespace, service) (increase(gossamer_requests_total{direction="outbound"}[30m]))
          and sum by (namespace, service) (increase(gossamer_requests_total{direction="outbound"}[30m])) < 60
        labels: { severity: critical }
        annotations:
          summary: 'Nearly all requests to {{ $labels.namespace }}/{{ $labels.service }} have failed in the last 30 minutes.'
          description: Run `gossamer why --service {{ $labels.service }} -n {{ $labels.namespace }}` on any node.

      # The challenge with which a login begins is not counted as refused. A caller that is denied from
      # its first request on has a counter that begins above zero, which increase() would miss.
      - alert: GossamerRequestsRefused
        expr: |
          sum by (namespace, service, caller) (
            (gossamer_requests_refused_total{direction="outbound"} unless gossamer_requests_refused_total offset 10m)
            or increase(gossamer_requests_refused_total{direction="outbound"}[10m])
          ) >= 3
        labels: { severity: warning }
        annotations:
          summary: 'The mesh refuses requests from {{ $labels.caller }} to {{ $labels.namespace }}/{{ $labels.service }}.'
          description: Run `gossamer why --service {{ $labels.service }} -n {{ $labels.namespace }}` on any node. It names the policy, limit or budget.

      - alert: GossamerCallersGiveUp
        expr: |
          sum by (namespace, service) (rate(gossamer_requests_cancelled_total{direction="outbound"}[2m]))
            / sum by (namespace, service) (rate(gossamer_requests_total{direction="outbound"}[2m])) > 0.05
        for: 150s
        labels: { severity: warning }
        annotations:
          summary: 'Callers keep giving up on {{ $value | humanizePercentage }} of the requests to {{ $labels.namespace }}/{{ $labels.service }}.'
          description: Run `gossamer why --service {{ $labels.service }} -n {{ $labels.namespace }}` on any node.

      - alert: GossamerNoUsableEndpoint
        expr: max by (namespace, service, port) (gossamer_service_endpoints_usable) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.namespace }}/{{ $labels.service }} has no usable endpoint.'
          description: Run `gossamer endpoints` on any node.

      - alert: GossamerUnknownHosts
        expr: increase(gossamer_requests_unrouted_total{reason="no_route"}[2m]) >= 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Applications on {{ $labels.instance }} call hosts that do not exist.'
          description: Run `gossamer why` to see the hosts.

      - alert: GossamerPeerUnreachable
        expr: gossamer_endpoints_unreachable > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot connect to another node.'
          description: Run `gossamer check` there. It names the node and the port.

      - alert: GossamerMemberDead
        expr: max(gossamer_gossip_members{state="dead"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A node is dead or cut off.'
          description: Run `gossamer members`. If the machine is gone for good, run `gossamer node forget NODE`.

      - alert: GossamerEndpointsEjected
        expr: sum(increase(gossamer_endpoint_ejections_total[10m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'Endpoints keep failing and being ejected.'
          description: Run `gossamer endpoints` on the nodes of the callers.

      - alert: GossamerStateNotSaved
        expr: increase(gossamer_state_save_failures_total[1m]) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot save its state, and refuses changes.'
          description: Free some space on the disk of state_dir.

      - alert: GossamerOverloaded
        expr: increase(gossamer_connections_refused_total[2m]) + increase(gossamer_buffer_shed_total[2m]) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} closes connections because it has reached a limit.'
          description: Run `gossamer check` there, and see proxy.buffer_mb.

      - alert: GossamerRequestsLimited
        expr: >-
          increase(gossamer_requests_shed_total[2m]) + increase(gossamer_mesh_connections_refused_total[2m])
          + increase(gossamer_pod_connections_refused_total[2m]) + increase(gossamer_retries_no_memory_total[2m])
          + increase(gossamer_retries_too_large_total[2m]) + increase(gossamer_retries_denied_total[2m]) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} refuses requests, or does not retry them, because it has reached a limit.'
          description: Run `gossamer check` and `gossamer why` there. Both name the limit.

      # A single one fires it, for an hour.
      - alert: GossamerAssertionFailed
        expr: increase(gossamer_contained_assertions_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: 'A bug in gossamer has reset a connection on {{ $labels.instance }}.'
          description: Run `gossamer check` there, and please report the log lines with assertion.contained.

      # It lasts for 30 minutes, or until the Rollout is replaced or deleted.
      - alert: GossamerRolloutRolledBack
        expr: time() - max by (namespace, service, version) (gossamer_rollout_changed_timestamp_seconds{state="rolled-back"}) < 30 * 60
        labels: { severity: warning }
        annotations:
          summary: 'Version {{ $labels.version }} of {{ $labels.service }} was rolled back.'
          description: Run `gossamer rollout status {{ $labels.service }} -n {{ $labels.namespace }}` for the reason.

      # Every node reports the usage of the whole mesh. Of a budget for each user, it reports the largest user.
      - alert: GossamerBudgetNearlyUsed
        expr: max by (namespace, service, policy, limit, caller) (gossamer_budget_used / gossamer_budget_allowed) >= 0.8
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.caller }} has used {{ $value | humanizePercentage }} of the budget {{ $labels.limit }}.'
          description: Run `gossamer budgets {{ $labels.service }} -n {{ $labels.namespace }}`.

      - alert: GossamerSecurityPolicyConflict
        expr: max(gossamer_policy_security_conflicts) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: An edit of a security policy has lost against a concurrent one.
          description: Run `gossamer analyze` in each site, and choose one of the versions.

      - alert: GossamerCertificateExpiring
        expr: gossamer_identity_expiry_timestamp_seconds - time() < 15 * 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A certificate of {{ $labels.instance }} has less than 15 minutes left.'
          description: Run `gossamer node identity` there.

      - alert: GossamerCertificatesNotRenewed
        expr: gossamer_identity_source_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.instance }} cannot load new certificates.'
          description: Run `gossamer check` there.
