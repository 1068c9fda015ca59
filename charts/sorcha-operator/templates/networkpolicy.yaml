{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "sorcha-operator.metadata" (dict "root" . "name" (include "sorcha-operator.fullname" .) "namespace" .Release.Namespace) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "sorcha-operator.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
  # Metrics and health. In Istio's ambient mode, the traffic of every port travels on port 15008.
  - ports:
    - port: metrics
      protocol: TCP
    - port: 15008
      protocol: TCP
    from:
    {{- if .Values.networkPolicy.metricsFrom }}
    {{- toYaml .Values.networkPolicy.metricsFrom | nindent 4 }}
    {{- else if .Values.networkPolicy.metricsNamespaces }}
    - namespaceSelector:
        matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{- toYaml .Values.networkPolicy.metricsNamespaces | nindent 10 }}
    {{- else }}
    - namespaceSelector: {}
    {{- end }}
  # The kubelet's probes in Istio's ambient mode.
  - ports:
    - port: metrics
      protocol: TCP
    from:
    - ipBlock:
        cidr: 169.254.7.127/32
    - ipBlock:
        cidr: fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128
  {{- if .Values.enrolment.enabled }}
  # Peers that request certificates.
  - ports:
    - port: enrolment
      protocol: TCP
    - port: 15008
      protocol: TCP
    {{- if .Values.enrolment.from }}
    from: {{- toYaml .Values.enrolment.from | nindent 4 }}
    {{- else if eq .Values.enrolment.serviceType "ClusterIP" }}
    from:
    - namespaceSelector: {}
    {{- end }}
  {{- end }}
  egress:
  # The API server, at the IP address that the kubelet gives every pod, so DNS is not needed.
  - ports:
    {{- range .Values.networkPolicy.apiServerPorts }}
    - port: {{ . }}
      protocol: TCP
    {{- end }}
    {{- with .Values.networkPolicy.apiServerCidrs }}
    to:
    {{- range . }}
    - ipBlock:
        cidr: {{ . }}
    {{- end }}
    {{- end }}
  # The peers of its networks.
  - ports:
    - port: 7450
      protocol: TCP
    - port: 15008
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: sorcha-peer
      {{- if .Values.watchNamespaces }}
      namespaceSelector:
        matchExpressions:
        - key: kubernetes.io/metadata.name
          operator: In
          values: {{- toYaml .Values.watchNamespaces | nindent 10 }}
      {{- else }}
      namespaceSelector: {}
      {{- end }}
{{- end }}
