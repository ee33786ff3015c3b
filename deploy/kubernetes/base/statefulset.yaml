apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weft
  labels:
    app: weft
spec:
  serviceName: weft
  replicas: 3
  # All at once: the first is ready only when a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: weft
  template:
    metadata:
      labels:
        app: weft
    spec:
      # A node hands over its work and finishes what is in flight within 10 seconds.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # One machine takes at most one node with it.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: weft
      containers:
        - name: weft
          image: weft
          args:
            - node
            - --config=/etc/weft/weft.toml
            - --node=$(POD_NAME)
            - --log-format=json
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          # Passwords that weft.toml names: WEFT_SH_PASSWORD, WEFT_BJ_PASSWORD.
          envFrom:
            - secretRef:
                name: weft-passwords
          ports:
            - name: peer
              containerPort: 7400
              protocol: TCP
            - name: gossip
              containerPort: 7400
              protocol: UDP
            - name: admin
              containerPort: 7480
              protocol: TCP
          # Both answer without a token.
          livenessProbe:
            httpGet:
              path: /healthz
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Upgrades wait for it. A channel may be stopped for a reason that no pod can fix, such as a dropped table.
          readinessProbe:
            httpGet:
              path: /readyz?exclude=channels
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
            limits:
              memory: 4Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          volumeMounts:
            - name: data
              mountPath: /var/lib/weft
            - name: config
              mountPath: /etc/weft
              readOnly: true
            - name: secrets
              mountPath: /etc/weft-secrets
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: weft
        # `token`, the same at all sites.
        - name: secrets
          secret:
            secretName: weft-token
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 40Gi
