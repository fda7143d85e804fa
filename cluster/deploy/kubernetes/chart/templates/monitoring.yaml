{{- if .Values.monitoring.enabled }}
{{- $values := .Values.monitoring }}
{{- $cluster := $values.cluster | default (print .Release.Namespace "/" .Release.Name) }}
{{- $component := dict "root" . "role" "monitoring" "name" (print .Release.Name "-dashboard") }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
    grafana_dashboard: "1"
data:
  proofline.json: {{ .Files.Get "files/dashboard.json" | required "files/dashboard.json is missing" | quote }}
---
{{- $_ := set $component "name" (print .Release.Name "-monitoring") }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
data:
  ca.crt: {{ required "monitoring needs monitoring.clientsRoot" $values.clientsRoot | quote }}
{{- if $values.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yml" | required "files/alerts.yml is missing" | nindent 2 }}
{{- end }}
---
{{- $component = dict "root" . "role" "node" "name" .Release.Name }}
# The alerts depend on the labels `job` and `cluster`. A node's certificate has its host name, and not its pod's address.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  podMetricsEndpoints:
    - port: tiles
      scheme: https
      interval: 15s
      scrapeTimeout: 15s
      tlsConfig:
        ca:
          configMap: { name: {{ .Release.Name }}-monitoring, key: ca.crt }
      relabelings:
        - { targetLabel: job, replacement: proofline }
        - { targetLabel: cluster, replacement: {{ quote $cluster }} }
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: __address__
          replacement: ${1}.{{ $component.name }}.{{ include "proofline.domain" . }}:7480
{{- if .Values.relays.enabled }}
---
{{- $component = dict "root" . "role" "relay" "name" (print .Release.Name "-relay") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
    {{- with $values.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      interval: 15s
      scrapeTimeout: 15s
      tlsConfig:
        serverName: {{ first .Values.relays.hosts | default (printf "%s.%s.svc" $component.name .Release.Namespace) | quote }}
        {{- with .Values.caConfigMap }}
        ca:
          configMap: { name: {{ quote . }}, key: ca.crt }
        {{- end }}
      relabelings:
        - { targetLabel: job, replacement: proofline-relay }
        - { targetLabel: cluster, replacement: {{ quote $cluster }} }
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: __address__
          replacement: ${1}.{{ $component.name }}-pods.{{ include "proofline.domain" . }}:7460
{{- end }}
{{- end }}
