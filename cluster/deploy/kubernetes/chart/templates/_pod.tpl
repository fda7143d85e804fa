{{/*
The parts that all pods share. Unless it says otherwise, each takes a component: a dictionary with `root` (the chart's context),
`role` (a label), `name` (of its objects) and `values` (its part of the values).
*/}}

{{- define "proofline.labels" -}}
app.kubernetes.io/name: proofline
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{- define "proofline.metadata" -}}
name: {{ .name | quote }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "proofline.labels" . | nindent 2 }}
{{- end }}

{{/* The end of the names of Services. Takes the chart's context. */}}
{{- define "proofline.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "proofline.files" -}}
join.sh: |
  {{- .root.Files.Get "files/join.sh" | trim | nindent 2 }}
{{- if ne .role "node" }}
ledger.policy: {{ .root.Values.trustPolicy | quote }}
{{- end }}
{{- with .values.files }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Restarts the pods when a file changes that they read only at their start. */}}
{{- define "proofline.checksum" -}}
checksum/settings: {{ list (pick .values "tenant" "hosts" "settings" "tenantSettings" "callers" "files" "admissionWebhook") .root.Values.trustPolicy | toJson | sha256sum }}
{{- end }}

{{- define "proofline.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with .values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "proofline.spread" -}}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "proofline.labels" . | nindent 12 }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "proofline.labels" . | nindent 8 }}
{{- end }}

{{- define "proofline.container" -}}
image: "{{ .root.Values.image.repository }}:{{ .root.Values.image.tag | default .root.Chart.AppVersion }}"
workingDir: /var/lib/proofline
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ toJson .values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "proofline.env" -}}
- { name: PROOFLINE_DIR, value: /var/lib/proofline/{{ .role }} }
{{- if .root.Values.caConfigMap }}
- { name: SSL_CERT_FILE, value: /etc/proofline-ca/ca.crt }
{{- end }}
{{- with .values.env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "proofline.mounts" -}}
- { name: data, mountPath: /var/lib/proofline }
- { name: settings, mountPath: /etc/proofline, readOnly: true }
{{- if .root.Values.caConfigMap }}
- { name: ca, mountPath: /etc/proofline-ca, readOnly: true }
{{- end }}
{{- end }}

{{- define "proofline.volumes" -}}
- name: settings
  configMap: { name: {{ quote .name }} }
- name: answers
  secret: { secretName: {{ .root.Release.Name }}-answers, optional: true }
{{- with .root.Values.caConfigMap }}
- name: ca
  configMap: { name: {{ quote . }} }
{{- end }}
{{- end }}

{{/* The init container of a client of the ledger, without its `args`. */}}
{{- define "proofline.join" -}}
{{ include "proofline.container" . }}
command: [sh, /etc/proofline/join.sh]
env:
  {{- include "proofline.env" . | nindent 2 }}
  - name: NAME
    {{- if eq .role "relay" }}
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
    {{- else }}
    value: {{ .name }}
    {{- end }}
volumeMounts:
  {{- include "proofline.mounts" . | nindent 2 }}
  - { name: answers, mountPath: /etc/proofline-answers, readOnly: true }
{{- end }}

{{- define "proofline.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: { storage: {{ quote .values.storage }} }
{{- with .root.Values.storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The metadata of a StatefulSet. Kubernetes would refuse another size too, but only after Helm has changed the other objects. */}}
{{- define "proofline.setMetadata" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .root.Release.Namespace .name }}
{{- $size := dig "metadata" "annotations" "proofline/storage" .values.storage $set }}
{{- if ne $size .values.storage }}
{{- fail (printf "the StatefulSet %s has volumes of %s, and cannot change to %s: follow 'Grow a volume' in docs/operating/install-with-helm.md" .name $size .values.storage) }}
{{- end }}
{{- include "proofline.metadata" . }}
annotations:
  proofline/storage: {{ quote .values.storage }}
{{- end }}

{{- define "proofline.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "proofline.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "proofline.labels" . | nindent 6 }}
{{- end }}
