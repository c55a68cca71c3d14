{{- if .Values.serviceMonitor.enabled }}
apiVersion: v1
kind: Service
metadata:
  {{- include "callboard.metadata" . | nindent 2 }}
    callboard.io/job: operator
spec:
  clusterIP: None
  selector:
    {{- include "callboard.selector" . | nindent 4 }}
  ports:
    - { name: admin, port: 7075 }
---
# Scrapes the operator, and the nodes and connectors of every ActorSystem.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: callboard
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson .Values.serviceMonitor.labels }}
spec:
  {{- if .Values.namespaces }}
  namespaceSelector: { matchNames: {{ append .Values.namespaces .Release.Namespace | uniq | toJson }} }
  {{- else }}
  namespaceSelector: { any: true }
  {{- end }}
  selector:
    matchExpressions:
      - { key: callboard.io/job, operator: Exists }
  endpoints:
    - port: admin
      interval: {{ .Values.serviceMonitor.interval | quote }}
      # The alerts and the dashboard treat each job whose name starts with "callboard" as a cluster.
      relabelings:
        - sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_service_label_callboard_io_job]
          separator: /
          targetLabel: job
          replacement: callboard/$1
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name]
          regex: callboard-operator
          targetLabel: job
          replacement: operator/callboard
{{- end }}
{{- if .Values.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: callboard
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson .Values.alerts.labels }}
spec:
  groups:
    {{- range list "files/alerts.yaml" "files/operator-alerts.yaml" }}
    {{- ($.Files.Get . | fromYaml).groups | toYaml | nindent 4 }}
    {{- end }}
{{- end }}
