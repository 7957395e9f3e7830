# A nightly backup of the cluster in shop.yaml. You still need to copy the files off this cluster and delete old ones.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shop-backup
spec:
  schedule: "30 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
          securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000}
          containers:
            - name: backup
              image: libraft-kv:local
              command: [raftctl]
              # The pod name starts with the job name, which includes a timestamp.
              args: [
                backup, /backups/$(POD_NAME),
                --cluster, shop,
                --address, "shop-2.shop:7000,shop-1.shop:7000,shop-0.shop:7000",
                --secret-file, /etc/shop/secret,
              ]
              env:
                - name: POD_NAME
                  valueFrom:
                    fieldRef: {fieldPath: metadata.name}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secret, mountPath: /etc/shop, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: shop-backups}
            - name: secret
              secret: {secretName: shop, defaultMode: 288}  # 0440
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: shop-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
