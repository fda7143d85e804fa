{{- $values := .Values.relays.admissionWebhook }}
{{- if ($values).enabled }}
{{- if not .Values.relays.enabled }}
{{- fail "relays.admissionWebhook needs relays.enabled" }}
{{- end }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: {{ .Release.Namespace }}-{{ .Release.Name }}
  labels:
    {{- include "proofline.labels" (dict "root" . "role" "relay") | nindent 4 }}
  annotations: {{ toJson $values.annotations }}
webhooks:
  - name: agents.proofline.local
    clientConfig:
      service:
        namespace: {{ quote .Release.Namespace }}
        name: {{ .Release.Name }}-relay
        path: /issuers/{{ .Values.relays.tenant }}/admit
      {{- with $values.caBundle }}
      caBundle: {{ b64enc . }}
      {{- end }}
    # Only agents match, so an outage of the relays stops no person, and no pod of this chart.
    matchConditions:
      - name: agents
        expression: {{ printf "request.userInfo.username.startsWith(%s)" (toJson $values.userPrefix) | quote }}
    rules:
      - { apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"] }
    admissionReviewVersions: [v1]
    sideEffects: None
    failurePolicy: Fail
{{- end }}
