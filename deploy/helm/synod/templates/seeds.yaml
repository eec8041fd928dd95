{{ include "synod.seeds" (list $ "node" .Values.nodes) }}
