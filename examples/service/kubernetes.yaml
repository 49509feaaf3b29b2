# Run `outbox migrate` first. Create the secrets outbox-relay and outbox-purge, each with the key OUTBOX_DATABASE_URL.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: outbox-relay
  annotations:
    eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/outbox-relay
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: outbox-relay
spec:
  replicas: 1 # More are safe: relays share the work.
  selector:
    matchLabels: { app: outbox-relay }
  template:
    metadata:
      labels: { app: outbox-relay }
    spec:
      serviceAccountName: outbox-relay
      terminationGracePeriodSeconds: 90 # Time for slow requests in flight.
      containers:
        - name: relay
          image: YOUR_REGISTRY/outbox:VERSION
          args: [relay, --health-port, "8079"]
          envFrom:
            - secretRef: { name: outbox-relay }
          env:
            - name: AWS_REGION
              value: eu-west-1
            - name: OUTBOX_DESTINATIONS
              value: '{"orders": "arn:aws:sqs:eu-west-1:123456789012:orders"}'
          livenessProbe:
            exec:
              command: [/outbox, health, --port, "8079"]
            periodSeconds: 30
            timeoutSeconds: 5
          # A rollout keeps the old pod until the new one has reached a writable database.
          readinessProbe:
            exec:
              command: [/outbox, health, --port, "8079", --ready]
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
---
# The relay deletes nothing. This job's login needs the role outbox_admin.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: outbox-purge
spec:
  schedule: "@hourly"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: purge
              image: YOUR_REGISTRY/outbox:VERSION
              args: [purge]
              envFrom:
                - secretRef: { name: outbox-purge }
              securityContext:
                runAsNonRoot: true
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
                seccompProfile: { type: RuntimeDefault }
