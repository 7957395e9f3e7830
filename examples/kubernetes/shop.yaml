# Three replicas of the key-value server (../kv-c), which need no person when a pod, a machine or a volume is lost.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  serviceName: shop
  replicas: 3
  # A pod is ready only with a majority, so it must not wait for the pod before it.
  podManagementPolicy: Parallel
  # A ready pod reaches the leader. Its other peers get some more time to learn its new address.
  minReadySeconds: 2
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: shop}
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
      containers:
        - name: kv
          image: libraft-kv:local
          command: [kv-c]
          # The same for every pod, at every start.
          args: [
            --cluster, shop,
            --id, auto,
            --data, /data/raft,
            --raft, "0.0.0.0:7000",
            --resp, "0.0.0.0:6379",
            --config, name=$(POD_NAME),
            --config, "initial_members=shop-0=shop-0.shop:7000/shop-0.shop:6379,shop-1=shop-1.shop:7000/shop-1.shop:6379,shop-2=shop-2.shop:7000/shop-2.shop:6379",
            --config, secret_file=/etc/shop/secret,
            --config, forwarding=on,
          ]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: raft, containerPort: 7000}
            - {name: clients, containerPort: 6379}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/shop, readOnly: true}
          # Alive: the engine's loop answers, also with an error. A restart gives no group its majority back.
          livenessProbe:
            exec: {command: [redis-cli, RAFT.PING]}
            timeoutSeconds: 10
            failureThreshold: 6
          # A server reads its log before it answers.
          startupProbe:
            exec: {command: [redis-cli, RAFT.PING]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          # Ready: a linearizable read succeeds here. So this server has its vote, and has applied all that was committed.
          readinessProbe:
            exec: {command: [redis-cli, -e, EXISTS, ready]}
            periodSeconds: 2
            timeoutSeconds: 2
          # A leader transfers leadership first. A follower refuses this, which does no harm.
          lifecycle:
            preStop:
              exec: {command: [redis-cli, RAFT.TRANSFER]}
      volumes:
        - name: secret
          secret: {secretName: shop, defaultMode: 288}  # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
# Gives each pod its host name. The servers must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: shop}
  ports:
    - {name: raft, port: 7000}
---
# For clients: any pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: shop-clients
spec:
  selector: {app: shop}
  ports:
    - {name: clients, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: shop}
