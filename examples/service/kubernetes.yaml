# Run `outbox migrate` first. Then create the secret outbox-relay with two keys:
#   OUTBOX_DATABASE_URL        a login with the role outbox_relay, and USAGE on the schema
#   OUTBOX_PURGE_DATABASE_URL  a login with the role outbox_admin, and USAGE too. Without it, nothing is ever deleted.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: outbox-relay
  annotations:
    eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/outbox-relay
---
# Running pods pick up a change, usually within a minute or two.
apiVersion: v1
kind: ConfigMap
metadata:
  name: outbox-relay
data:
  destinations.json: |
    {"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outbox-relay
spec:
  replicas: 2 # They share the messages, and one of them purges.
  selector:
    matchLabels: { app: outbox-relay }
  template:
    metadata:
      labels: { app: outbox-relay } # The alert rules tell outboxes apart by it, so give each its own.
      annotations: # With the Prometheus Operator, use a PodMonitor for the port http instead.
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      serviceAccountName: outbox-relay
      terminationGracePeriodSeconds: 90 # Time for slow requests in flight.
      volumes:
        - name: destinations
          configMap: { name: outbox-relay }
      containers:
        - name: relay
          image: YOUR_REGISTRY/outbox:VERSION
          args: [relay, --listen, "0.0.0.0:9464"] # In an IPv6 cluster: "[::]:9464"
          ports:
            - { name: http, containerPort: 9464 }
          envFrom:
            - secretRef: { name: outbox-relay }
          env:
            - name: AWS_REGION
              value: eu-west-1
            - name: OUTBOX_DESTINATIONS_FILE
              value: /etc/outbox/destinations.json
          volumeMounts: # Don't use subPath: Kubernetes never updates such a file.
            - { name: destinations, mountPath: /etc/outbox, readOnly: true }
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 30
            timeoutSeconds: 5
          # A rollout keeps the old pod until the new one has reached a writable database.
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            seccompProfile: { type: RuntimeDefault }
