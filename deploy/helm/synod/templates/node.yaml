{{ include "synod.members" (list $ "node" .Values.nodes) }}
