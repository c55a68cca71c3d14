{{/* A namespace has at most one operator, because its replicas share the Lease "callboard-operator". */}}
{{- define "callboard.selector" -}}
app.kubernetes.io/name: callboard-operator
{{- end }}

{{- define "callboard.metadata" -}}
name: callboard-operator
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "callboard.selector" . | nindent 2 }}
{{- end }}

{{- define "callboard.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "callboard.subjects" -}}
subjects:
  - { kind: ServiceAccount, name: callboard-operator, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
