{{- /* Helm upgrades the definitions only if they are templates. An annotation keeps them when the release is removed. */}}
{{- if .Values.crds.install }}
{{ .Files.Get "files/crds.yaml" }}
{{- end }}
