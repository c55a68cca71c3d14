{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $namespaces := $policy.namespaces | default .Values.namespaces }}
{{- if not $namespaces }}
{{- fail "networkPolicy.enabled needs the namespaces of your ActorSystems; set networkPolicy.namespaces" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "callboard.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- /* A rule with an empty list of peers would allow everybody. */}}
  {{- with $policy.monitoring }}
  ingress:
    - { ports: [{ port: 7075 }], from: {{ toJson . }} }
  {{- end }}
{{- range uniq $namespaces }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: callboard-nodes
  namespace: {{ . | quote }}
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/managed-by: callboard-operator, app.kubernetes.io/component: node }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7070 }]
      from: {{ prepend $policy.clients (dict "podSelector" dict) | toJson }}
    - ports: [{ port: 7072 }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/managed-by: callboard-operator, app.kubernetes.io/component: node }
    - ports: [{ port: 7070 }, { port: 7071 }]
      from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: {{ $.Release.Namespace | quote }} }
          podSelector:
            matchLabels:
              {{- include "callboard.selector" $ | nindent 14 }}
    {{- with $policy.monitoring }}
    - { ports: [{ port: 7071 }], from: {{ toJson . }} }
    {{- end }}
{{- end }}
{{- end }}
