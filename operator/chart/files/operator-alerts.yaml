groups:
  - name: callboard-operator
    rules:
      - alert: CallboardOperatorDown
        expr: absent(callboard_operator_leader == 1)
        for: 2m
        labels: { severity: critical, look_at: operator }
        annotations:
          summary: No replica of the Callboard operator is the leader
          description: Running Pods keep working, but hosts do not scale, and new host Pods do not become ready.
          action: Check the Pods and the log of the Deployment callboard-operator.

      - alert: CallboardResourceNotReady
        expr: max by (kind, resource_namespace, name) (callboard_operator_resource_ready) == 0
        for: 30m
        labels: { severity: warning, look_at: operator }
        annotations:
          summary: "{{ $labels.kind }} {{ $labels.name }} is not ready"
          description: A change has failed, was rolled back, or is taking more than 30 minutes.
          action: "`kubectl describe {{ $labels.kind }} {{ $labels.name }} -n {{ $labels.resource_namespace }}` shows the cause."
