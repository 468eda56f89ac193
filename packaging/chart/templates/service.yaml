# Nodes and clients find the brokers by this service. It also publishes pods that are not ready: otherwise the quorum could
# never form, and a broker with one lagging replica would be cut off from the clients of the partitions that it leads.
apiVersion: v1
kind: Service
metadata:
  {{- include "ottla.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "ottla.selector" . | nindent 4 }}
  ports:
    - { name: clients, port: 9092 }
    - { name: controllers, port: 9093 }
    - { name: brokers, port: 9094 }
    - { name: http, port: 9644 }
