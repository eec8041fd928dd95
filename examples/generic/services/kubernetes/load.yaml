apiVersion: v1
kind: Pod
metadata: { name: load }
spec:
  restartPolicy: Never
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: load
      image: example-services:1
      command: [/program, "synod:2379", load]
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
