{{- if .Values.relays.enabled }}
{{- $values := .Values.relays }}
{{- $component := dict "root" . "role" "relay" "name" (print .Release.Name "-relay") "values" $values }}
{{- $tenant := required "relays need relays.tenant" $values.tenant }}
{{- $domain := include "proofline.domain" . }}
{{- $hosts := concat $values.hosts (list (printf "%s.%s.svc" $component.name .Release.Namespace) (printf "%s.%s" $component.name $domain)) }}
{{- range until (int $values.replicas) }}
{{- $hosts = append $hosts (printf "%s-%d.%s-pods.%s" $component.name . $component.name $domain) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
data:
  {{- include "proofline.files" $component | nindent 2 }}
  relay.toml: |
    data_dir = "/var/lib/proofline/data"
    activated_tool_maps = true
    {{- $values.settings | nindent 4 }}

    [listen]
    http = "0.0.0.0:7460"
    hosts = {{ toJson $hosts }}
    tls = { certificate = "/etc/proofline-tls/tls.crt", key = "/etc/proofline-tls/tls.key" }

    [[tenant]]
    id = {{ quote $tenant }}
    profile = "/var/lib/proofline/relay/profile.toml"
    {{- if ($values.admissionWebhook).enabled }}
    review_token_sha256 = {{ required "set relays.admissionWebhook.token" $values.admissionWebhook.token | sha256sum | quote }}
    {{- end }}
    {{- $values.tenantSettings | nindent 4 }}

    {{- required "relays need relays.callers" $values.callers | nindent 4 }}
  run.sh: |
    # A relay refuses keys and tokens that its group can read, as it can those of a Secret.
    set -eu
    install -m 600 -t /run/proofline /etc/proofline-secrets/*
    install -D -m 600 -t "relay/tenant-keys/$1" /run/proofline/digest.key /run/proofline/pseudonym.key
    exec proofline-relay run --config /etc/proofline/relay.toml
---
apiVersion: v1
kind: Service
metadata:
  {{- include "proofline.metadata" $component | nindent 2 }}
  annotations: {{ toJson $values.service.annotations }}
spec:
  type: {{ $values.service.type }}
  selector:
    {{- include "proofline.labels" $component | nindent 4 }}
  ports:
    - { name: https, port: 443, targetPort: https }
  # A session that changes its relay is judged more strictly.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: { timeoutSeconds: 86400 }
  {{- if ne $values.service.type "ClusterIP" }}
  # Keeps the client's address, on which the affinity depends.
  externalTrafficPolicy: Local
  {{- end }}
---
# A relay answers only under its names, so Prometheus needs one for each pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $component.name }}-pods
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "proofline.labels" $component | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "proofline.labels" $component | nindent 4 }}
  ports:
    - { name: https, port: 7460, targetPort: https }
---
# Not a Deployment: each relay has its own key, and keeps events on its volume until the ledger has them.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "proofline.setMetadata" $component | nindent 2 }}
spec:
  serviceName: {{ $component.name }}-pods
  replicas: {{ $values.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "proofline.labels" $component | nindent 6 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "proofline.claim" $component | nindent 8 }}
  template:
    {{- include "proofline.podTemplate" (list $component "proofline.relayPod") | nindent 4 }}
---
{{ include "proofline.disruptionBudget" $component }}
{{- end }}

{{- define "proofline.relayPod" }}
{{- $values := .values }}
{{- $tenant := $values.tenant }}
metadata:
  labels:
    {{- include "proofline.labels" . | nindent 4 }}
  annotations:
    {{- include "proofline.checksum" . | nindent 4 }}
spec:
  {{- include "proofline.pod" . | nindent 2 }}
  {{- include "proofline.spread" . | nindent 2 }}
  terminationGracePeriodSeconds: 40
  initContainers:
    - name: join
      {{- include "proofline.join" . | nindent 6 }}
      args: [collector, --relay, --tenant, {{ quote $tenant }}]
  containers:
    - name: relay
      {{- include "proofline.container" . | nindent 6 }}
      command: [sh, /etc/proofline/run.sh, {{ quote $tenant }}]
      env:
        {{- include "proofline.env" . | nindent 8 }}
      ports:
        - { name: https, containerPort: 7460 }
      # A relay stops listening at SIGTERM, but proxies and load balancers send it calls for some seconds more.
      lifecycle:
        preStop:
          exec: { command: [sleep, "10"] }
      readinessProbe:
        httpGet:
          scheme: HTTPS
          port: https
          path: /v1/health
          httpHeaders: [{ name: Host, value: localhost }]
        periodSeconds: 5
        timeoutSeconds: 3
      volumeMounts:
        {{- include "proofline.mounts" . | nindent 8 }}
        - { name: tls, mountPath: /etc/proofline-tls, readOnly: true }
        - { name: secrets, mountPath: /etc/proofline-secrets, readOnly: true }
        - { name: private, mountPath: /run/proofline }
  volumes:
    {{- include "proofline.volumes" . | nindent 4 }}
    - name: tls
      secret: { secretName: {{ quote $values.tlsSecret }}, defaultMode: 0440 }
    - name: secrets
      secret: { secretName: {{ quote $values.secret }}, defaultMode: 0440 }
    - name: private
      emptyDir: { medium: Memory, sizeLimit: 8Mi }
{{- end }}
