# Two of three nodes are a majority, without which the site stops replicating.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weft
  labels:
    app: weft
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: weft
