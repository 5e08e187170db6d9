{{- /* Written by hack/scripts/generate.sh from config/: edit the Go types or markers and run make generate. */ -}}
{{- if .Values.crds.enabled }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    {{- if .Values.crds.keep }}
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    {{- end }}
    controller-gen.kubebuilder.io/version: v0.23.0
  name: raftclusters.raftsman.dev
spec:
  group: raftsman.dev
  names:
    categories:
    - all
    kind: RaftCluster
    listKind: RaftClusterList
    plural: raftclusters
    shortNames:
    - raft
    singular: raftcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: Desired
      type: integer
    - jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - jsonPath: .status.leader
      name: Leader
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .status.conditions[?(@.type=="Available")].status
      name: Available
      type: string
    - jsonPath: .status.reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.clusterID
      name: ClusterID
      priority: 1
      type: string
    - jsonPath: .status.learners
      name: Learners
      priority: 1
      type: integer
    - jsonPath: .status.updatedReplicas
      name: Updated
      priority: 1
      type: integer
    name: v1beta1
    schema:
      openAPIV3Schema:
        description: |-
          RaftCluster is a replicated key-value store with the etcd v3 API. The operator creates its members, connects them to
          one Raft group and manages them.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            default: {}
            description: RaftClusterSpec is the desired state of the cluster.
            properties:
              access:
                description: |-
                  Access grants ServiceAccounts access to keys. The certificate in the Secret NAME-client always has full access.
                  Permissions are checked only in the client mode Require (tls.clients); see the condition AccessControlled.
                items:
                  description: AccessEntry grants the Pods of a ServiceAccount access
                    to keys. Several entries for one ServiceAccount add up.
                  properties:
                    namespace:
                      description: Namespace of the ServiceAccount. Empty means the
                        namespace of the RaftCluster.
                      maxLength: 63
                      type: string
                      x-kubernetes-validations:
                      - message: namespace must be the name of one namespace; omit
                          it for that of the RaftCluster
                        rule: self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')
                    permission:
                      default: ReadWrite
                      description: Permission is Read, Write or ReadWrite.
                      enum:
                      - Read
                      - Write
                      - ReadWrite
                      type: string
                    prefixes:
                      description: Prefixes are the beginnings of the keys. The empty
                        prefix stands for all keys.
                      items:
                        maxLength: 128
                        type: string
                      maxItems: 16
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    serviceAccount:
                      description: ServiceAccount is the name of the ServiceAccount.
                      maxLength: 128
                      type: string
                      x-kubernetes-validations:
                      - message: serviceAccount must be the name of one ServiceAccount,
                          such as shop; set its namespace in the field namespace
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  required:
                  - prefixes
                  - serviceAccount
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              affinity:
                description: Affinity rules of the members' Pods.
                properties:
                  nodeAffinity:
                    description: Describes node affinity scheduling rules for the
                      pod.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          The scheduler will prefer to schedule pods to nodes that satisfy
                          the affinity expressions specified by this field, but it may choose
                          a node that violates one or more of the expressions. The node that is
                          most preferred is the one with the greatest sum of weights, i.e.
                          for each node that meets all of the scheduling requirements (resource
                          request, requiredDuringScheduling affinity expressions, etc.),
                          compute a sum by iterating through the elements of this field and adding
                          "weight" to the sum if the node matches the corresponding matchExpressions; the
                          node(s) with the highest sum are the most preferred.
                        items:
                          description: |-
                            An empty preferred scheduling term matches all objects with implicit weight 0
                            (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                          properties:
                            preference:
                              description: A node selector term, associated with the
                                corresponding weight.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: |-
                                      A node selector requirement is a selector that contains values, a key, and an operator
                                      that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          Represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: |-
                                          An array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. If the operator is Gt or Lt, the values
                                          array must have a single element, which will be interpreted as an integer.
                                          This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: |-
                                      A node selector requirement is a selector that contains values, a key, and an operator
                                      that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          Represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: |-
                                          An array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. If the operator is Gt or Lt, the values
                                          array must have a single element, which will be interpreted as an integer.
                                          This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                              type: object
                              x-kubernetes-map-type: atomic
                            weight:
                              description: Weight associated with matching the corresponding
                                nodeSelectorTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          If the affinity requirements specified by this field are not met at
                          scheduling time, the pod will not be scheduled onto the node.
                          If the affinity requirements specified by this field cease to be met
                          at some point during pod execution (e.g. due to an update), the system
                          may or may not try to eventually evict the pod from its node.
                        properties:
                          nodeSelectorTerms:
                            description: Required. A list of node selector terms.
                              The terms are ORed.
                            items:
                              description: |-
                                A null or empty node selector term matches no objects. The requirements of
                                them are ANDed.
                                The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements
                                    by node's labels.
                                  items:
                                    description: |-
                                      A node selector requirement is a selector that contains values, a key, and an operator
                                      that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          Represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: |-
                                          An array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. If the operator is Gt or Lt, the values
                                          array must have a single element, which will be interpreted as an integer.
                                          This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchFields:
                                  description: A list of node selector requirements
                                    by node's fields.
                                  items:
                                    description: |-
                                      A node selector requirement is a selector that contains values, a key, and an operator
                                      that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector
                                          applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          Represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: |-
                                          An array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. If the operator is Gt or Lt, the values
                                          array must have a single element, which will be interpreted as an integer.
                                          This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                              type: object
                              x-kubernetes-map-type: atomic
                            type: array
                            x-kubernetes-list-type: atomic
                        required:
                        - nodeSelectorTerms
                        type: object
                        x-kubernetes-map-type: atomic
                    type: object
                  podAffinity:
                    description: Describes pod affinity scheduling rules (e.g. co-locate
                      this pod in the same node, zone, etc. as some other pod(s)).
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          The scheduler will prefer to schedule pods to nodes that satisfy
                          the affinity expressions specified by this field, but it may choose
                          a node that violates one or more of the expressions. The node that is
                          most preferred is the one with the greatest sum of weights, i.e.
                          for each node that meets all of the scheduling requirements (resource
                          request, requiredDuringScheduling affinity expressions, etc.),
                          compute a sum by iterating through the elements of this field and adding
                          "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the
                          node(s) with the highest sum are the most preferred.
                        items:
                          description: The weights of all of the matched WeightedPodAffinityTerm
                            fields are added per-node to find the most preferred node(s)
                          properties:
                            podAffinityTerm:
                              description: Required. A pod affinity term, associated
                                with the corresponding weight.
                              properties:
                                labelSelector:
                                  description: |-
                                    A label query over a set of resources, in this case pods.
                                    If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label
                                        selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: |-
                                          A label selector requirement is a selector that contains values, a key, and an operator that
                                          relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that
                                              the selector applies to.
                                            type: string
                                          operator:
                                            description: |-
                                              operator represents a key's relationship to a set of values.
                                              Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: |-
                                              values is an array of string values. If the operator is In or NotIn,
                                              the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                              the values array must be empty. This array is replaced during a strategic
                                              merge patch.
                                            items:
                                              type: string
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: |-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                        map is equivalent to an element of matchExpressions, whose key field is "key", the
                                        operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                  x-kubernetes-map-type: atomic
                                matchLabelKeys:
                                  description: |-
                                    MatchLabelKeys is a set of pod label keys to select which pods will
                                    be taken into consideration. The keys are used to lookup values from the
                                    incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                    to select the group of existing pods which pods will be taken into consideration
                                    for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                    pod labels will be ignored. The default value is empty.
                                    The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                    Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                mismatchLabelKeys:
                                  description: |-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will
                                    be taken into consideration. The keys are used to lookup values from the
                                    incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                    to select the group of existing pods which pods will be taken into consideration
                                    for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                    pod labels will be ignored. The default value is empty.
                                    The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                    Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                namespaceSelector:
                                  description: |-
                                    A label query over the set of namespaces that the term applies to.
                                    The term is applied to the union of the namespaces selected by this field
                                    and the ones listed in the namespaces field.
                                    null selector and null or empty namespaces list means "this pod's namespace".
                                    An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label
                                        selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: |-
                                          A label selector requirement is a selector that contains values, a key, and an operator that
                                          relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that
                                              the selector applies to.
                                            type: string
                                          operator:
                                            description: |-
                                              operator represents a key's relationship to a set of values.
                                              Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: |-
                                              values is an array of string values. If the operator is In or NotIn,
                                              the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                              the values array must be empty. This array is replaced during a strategic
                                              merge patch.
                                            items:
                                              type: string
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: |-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                        map is equivalent to an element of matchExpressions, whose key field is "key", the
                                        operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                  x-kubernetes-map-type: atomic
                                namespaces:
                                  description: |-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field
                                    and the ones selected by namespaceSelector.
                                    null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                topologyKey:
                                  description: |-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                    the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                    whose value of the label with key topologyKey matches that of any node on which any of the
                                    selected pods is running.
                                    Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            weight:
                              description: |-
                                weight associated with matching the corresponding podAffinityTerm,
                                in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          If the affinity requirements specified by this field are not met at
                          scheduling time, the pod will not be scheduled onto the node.
                          If the affinity requirements specified by this field cease to be met
                          at some point during pod execution (e.g. due to a pod label update), the
                          system may or may not try to eventually evict the pod from its node.
                          When there are multiple elements, the lists of nodes corresponding to each
                          podAffinityTerm are intersected, i.e. all terms must be satisfied.
                        items:
                          description: |-
                            Defines a set of pods (namely those matching the labelSelector
                            relative to the given namespace(s)) that this pod should be
                            co-located (affinity) or not co-located (anti-affinity) with,
                            where co-located is defined as running on a node whose value of
                            the label with key <topologyKey> matches that of any node on which
                            a pod of the set of pods is running
                          properties:
                            labelSelector:
                              description: |-
                                A label query over a set of resources, in this case pods.
                                If it's null, this PodAffinityTerm matches with no Pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label
                                    selector requirements. The requirements are ANDed.
                                  items:
                                    description: |-
                                      A label selector requirement is a selector that contains values, a key, and an operator that
                                      relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the
                                          selector applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          operator represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: |-
                                          values is an array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. This array is replaced during a strategic
                                          merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                    map is equivalent to an element of matchExpressions, whose key field is "key", the
                                    operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            matchLabelKeys:
                              description: |-
                                MatchLabelKeys is a set of pod label keys to select which pods will
                                be taken into consideration. The keys are used to lookup values from the
                                incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                to select the group of existing pods which pods will be taken into consideration
                                for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                pod labels will be ignored. The default value is empty.
                                The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                Also, matchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            mismatchLabelKeys:
                              description: |-
                                MismatchLabelKeys is a set of pod label keys to select which pods will
                                be taken into consideration. The keys are used to lookup values from the
                                incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                to select the group of existing pods which pods will be taken into consideration
                                for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                pod labels will be ignored. The default value is empty.
                                The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            namespaceSelector:
                              description: |-
                                A label query over the set of namespaces that the term applies to.
                                The term is applied to the union of the namespaces selected by this field
                                and the ones listed in the namespaces field.
                                null selector and null or empty namespaces list means "this pod's namespace".
                                An empty selector ({}) matches all namespaces.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label
                                    selector requirements. The requirements are ANDed.
                                  items:
                                    description: |-
                                      A label selector requirement is a selector that contains values, a key, and an operator that
                                      relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the
                                          selector applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          operator represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: |-
                                          values is an array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. This array is replaced during a strategic
                                          merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                    map is equivalent to an element of matchExpressions, whose key field is "key", the
                                    operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            namespaces:
                              description: |-
                                namespaces specifies a static list of namespace names that the term applies to.
                                The term is applied to the union of the namespaces listed in this field
                                and the ones selected by namespaceSelector.
                                null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            topologyKey:
                              description: |-
                                This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                whose value of the label with key topologyKey matches that of any node on which any of the
                                selected pods is running.
                                Empty topologyKey is not allowed.
                              type: string
                          required:
                          - topologyKey
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  podAntiAffinity:
                    description: Describes pod anti-affinity scheduling rules (e.g.
                      avoid putting this pod in the same node, zone, etc. as some
                      other pod(s)).
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          The scheduler will prefer to schedule pods to nodes that satisfy
                          the anti-affinity expressions specified by this field, but it may choose
                          a node that violates one or more of the expressions. The node that is
                          most preferred is the one with the greatest sum of weights, i.e.
                          for each node that meets all of the scheduling requirements (resource
                          request, requiredDuringScheduling anti-affinity expressions, etc.),
                          compute a sum by iterating through the elements of this field and subtracting
                          "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the
                          node(s) with the highest sum are the most preferred.
                        items:
                          description: The weights of all of the matched WeightedPodAffinityTerm
                            fields are added per-node to find the most preferred node(s)
                          properties:
                            podAffinityTerm:
                              description: Required. A pod affinity term, associated
                                with the corresponding weight.
                              properties:
                                labelSelector:
                                  description: |-
                                    A label query over a set of resources, in this case pods.
                                    If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label
                                        selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: |-
                                          A label selector requirement is a selector that contains values, a key, and an operator that
                                          relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that
                                              the selector applies to.
                                            type: string
                                          operator:
                                            description: |-
                                              operator represents a key's relationship to a set of values.
                                              Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: |-
                                              values is an array of string values. If the operator is In or NotIn,
                                              the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                              the values array must be empty. This array is replaced during a strategic
                                              merge patch.
                                            items:
                                              type: string
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: |-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                        map is equivalent to an element of matchExpressions, whose key field is "key", the
                                        operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                  x-kubernetes-map-type: atomic
                                matchLabelKeys:
                                  description: |-
                                    MatchLabelKeys is a set of pod label keys to select which pods will
                                    be taken into consideration. The keys are used to lookup values from the
                                    incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                    to select the group of existing pods which pods will be taken into consideration
                                    for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                    pod labels will be ignored. The default value is empty.
                                    The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                    Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                mismatchLabelKeys:
                                  description: |-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will
                                    be taken into consideration. The keys are used to lookup values from the
                                    incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                    to select the group of existing pods which pods will be taken into consideration
                                    for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                    pod labels will be ignored. The default value is empty.
                                    The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                    Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                namespaceSelector:
                                  description: |-
                                    A label query over the set of namespaces that the term applies to.
                                    The term is applied to the union of the namespaces selected by this field
                                    and the ones listed in the namespaces field.
                                    null selector and null or empty namespaces list means "this pod's namespace".
                                    An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label
                                        selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: |-
                                          A label selector requirement is a selector that contains values, a key, and an operator that
                                          relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that
                                              the selector applies to.
                                            type: string
                                          operator:
                                            description: |-
                                              operator represents a key's relationship to a set of values.
                                              Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: |-
                                              values is an array of string values. If the operator is In or NotIn,
                                              the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                              the values array must be empty. This array is replaced during a strategic
                                              merge patch.
                                            items:
                                              type: string
                                            type: array
                                            x-kubernetes-list-type: atomic
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                      x-kubernetes-list-type: atomic
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: |-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                        map is equivalent to an element of matchExpressions, whose key field is "key", the
                                        operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                  x-kubernetes-map-type: atomic
                                namespaces:
                                  description: |-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field
                                    and the ones selected by namespaceSelector.
                                    null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                  x-kubernetes-list-type: atomic
                                topologyKey:
                                  description: |-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                    the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                    whose value of the label with key topologyKey matches that of any node on which any of the
                                    selected pods is running.
                                    Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            weight:
                              description: |-
                                weight associated with matching the corresponding podAffinityTerm,
                                in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: |-
                          If the anti-affinity requirements specified by this field are not met at
                          scheduling time, the pod will not be scheduled onto the node.
                          If the anti-affinity requirements specified by this field cease to be met
                          at some point during pod execution (e.g. due to a pod label update), the
                          system may or may not try to eventually evict the pod from its node.
                          When there are multiple elements, the lists of nodes corresponding to each
                          podAffinityTerm are intersected, i.e. all terms must be satisfied.
                        items:
                          description: |-
                            Defines a set of pods (namely those matching the labelSelector
                            relative to the given namespace(s)) that this pod should be
                            co-located (affinity) or not co-located (anti-affinity) with,
                            where co-located is defined as running on a node whose value of
                            the label with key <topologyKey> matches that of any node on which
                            a pod of the set of pods is running
                          properties:
                            labelSelector:
                              description: |-
                                A label query over a set of resources, in this case pods.
                                If it's null, this PodAffinityTerm matches with no Pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label
                                    selector requirements. The requirements are ANDed.
                                  items:
                                    description: |-
                                      A label selector requirement is a selector that contains values, a key, and an operator that
                                      relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the
                                          selector applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          operator represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: |-
                                          values is an array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. This array is replaced during a strategic
                                          merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                    map is equivalent to an element of matchExpressions, whose key field is "key", the
                                    operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            matchLabelKeys:
                              description: |-
                                MatchLabelKeys is a set of pod label keys to select which pods will
                                be taken into consideration. The keys are used to lookup values from the
                                incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)`
                                to select the group of existing pods which pods will be taken into consideration
                                for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                pod labels will be ignored. The default value is empty.
                                The same key is forbidden to exist in both matchLabelKeys and labelSelector.
                                Also, matchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            mismatchLabelKeys:
                              description: |-
                                MismatchLabelKeys is a set of pod label keys to select which pods will
                                be taken into consideration. The keys are used to lookup values from the
                                incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)`
                                to select the group of existing pods which pods will be taken into consideration
                                for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming
                                pod labels will be ignored. The default value is empty.
                                The same key is forbidden to exist in both mismatchLabelKeys and labelSelector.
                                Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            namespaceSelector:
                              description: |-
                                A label query over the set of namespaces that the term applies to.
                                The term is applied to the union of the namespaces selected by this field
                                and the ones listed in the namespaces field.
                                null selector and null or empty namespaces list means "this pod's namespace".
                                An empty selector ({}) matches all namespaces.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label
                                    selector requirements. The requirements are ANDed.
                                  items:
                                    description: |-
                                      A label selector requirement is a selector that contains values, a key, and an operator that
                                      relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the
                                          selector applies to.
                                        type: string
                                      operator:
                                        description: |-
                                          operator represents a key's relationship to a set of values.
                                          Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: |-
                                          values is an array of string values. If the operator is In or NotIn,
                                          the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                          the values array must be empty. This array is replaced during a strategic
                                          merge patch.
                                        items:
                                          type: string
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: |-
                                    matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                    map is equivalent to an element of matchExpressions, whose key field is "key", the
                                    operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                              x-kubernetes-map-type: atomic
                            namespaces:
                              description: |-
                                namespaces specifies a static list of namespace names that the term applies to.
                                The term is applied to the union of the namespaces listed in this field
                                and the ones selected by namespaceSelector.
                                null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                            topologyKey:
                              description: |-
                                This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching
                                the labelSelector in the specified namespaces, where co-located is defined as running on a node
                                whose value of the label with key topologyKey matches that of any node on which any of the
                                selected pods is running.
                                Empty topologyKey is not allowed.
                              type: string
                          required:
                          - topologyKey
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                type: object
              allowEvenReplicas:
                description: AllowEvenReplicas permits an even number of replicas.
                type: boolean
              annotations:
                additionalProperties:
                  type: string
                description: Annotations are added to the members' Pods.
                type: object
              autoCompaction:
                description: |-
                  AutoCompaction limits the history of old revisions that the members keep. By default they keep one hour. Older
                  revisions can no longer be read, and watches cannot start at them. Current values are never removed.
                properties:
                  enabled:
                    default: true
                    description: Enabled false keeps all history until a client compacts.
                    type: boolean
                  retention:
                    description: Retention is how long history is kept. Empty means
                      1h, unless revisions is set.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: autoCompaction.retention must be a duration between
                        1s and 87600h
                      rule: duration(self) >= duration('1s') && duration(self) <=
                        duration('87600h')
                  revisions:
                    description: Revisions is how many revisions are kept.
                    format: int64
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'autoCompaction.retention and autoCompaction.revisions
                    exclude each other: remove one'
                  rule: '!(has(self.retention) && has(self.revisions))'
                - message: 'autoCompaction is not enabled: remove its retention and
                    revisions, or enable it'
                  rule: self.enabled || !(has(self.retention) || has(self.revisions))
              backup:
                description: |-
                  Backup says where and how the cluster's data is backed up. The members archive their changes there, and
                  RaftBackups and schedules use it unless they name their own target. A change replaces the Pods one by one.
                properties:
                  archive:
                    default: {}
                    description: |-
                      Archive copies all changes to the target every few seconds, so that the cluster can be restored to any second or
                      revision.
                    properties:
                      enabled:
                        default: true
                        description: Enabled false leaves only the backups that RaftBackups
                          take. Set it for a volume that is not ReadWriteMany.
                        type: boolean
                      interval:
                        default: 5s
                        description: Interval is the time between two uploads, and
                          about how much is lost with the whole cluster.
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: backup.archive.interval must be a duration between
                            1s and 1h
                          rule: duration(self) >= duration('1s') && duration(self)
                            <= duration('1h')
                    type: object
                  encryption:
                    description: Encryption encrypts backups and the archive. Without
                      it, everyone who can read the target can read all data.
                    properties:
                      identitySecretName:
                        description: |-
                          IdentitySecretName names a Secret whose key "identity" holds private keys of age. Only restores and the
                          verification of backups read it.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      recipients:
                        description: Recipients are public keys of age, as age-keygen
                          prints them. Each of their private keys can decrypt.
                        items:
                          maxLength: 4096
                          pattern: ^age1[a-z0-9]{58,}$
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - recipients
                    type: object
                  signing:
                    description: |-
                      Signing names your own key that signs backups and the archive. Empty means a key that the operator creates in the
                      Secret NAME-backup-signing, which is lost with the namespace.
                    properties:
                      previousPublicKeys:
                        description: PreviousPublicKeys are earlier values of status.signing.publicKey,
                          which have signed older backups.
                        items:
                          description: |-
                            PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
                            key's PEM file.
                          maxLength: 60
                          pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      secretName:
                        description: SecretName names a Secret whose key "signing.key"
                          holds a private key of Ed25519 in PEM.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - secretName
                    type: object
                  target:
                    description: |-
                      Target stores the backups and the archive, in its directory NAMESPACE/NAME. RaftClusters can share a target,
                      except those with the same namespace and name in several Kubernetes clusters.
                    properties:
                      s3:
                        description: S3 is a bucket of Amazon S3, or of another server
                          with its API.
                        properties:
                          bucket:
                            description: Bucket must exist.
                            maxLength: 222
                            pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                            type: string
                          caSecretName:
                            description: CASecretName names a Secret whose ca.crt
                              holds the roots of the server. Empty means the public
                              roots.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          credentialsSecretName:
                            description: |-
                              CredentialsSecretName names a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty means the
                              Pod's own identity: that of the members' ServiceAccount, or of the node.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          endpoint:
                            description: Endpoint is the URL of the server. Empty
                              means Amazon S3.
                            maxLength: 512
                            pattern: ^https?://[^/@?#\s]+/?$
                            type: string
                          objectLock:
                            description: ObjectLock protects new objects from deletion.
                              The bucket must have Object Lock enabled.
                            properties:
                              mode:
                                description: Mode is Governance, which privileged
                                  users can override, or Compliance.
                                enum:
                                - Governance
                                - Compliance
                                type: string
                              retention:
                                description: Retention is how long an object is protected,
                                  in whole days, such as 720h.
                                maxLength: 32
                                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                                type: string
                                x-kubernetes-validations:
                                - message: objectLock.retention must be a multiple
                                    of 24h, such as 720h, and at most 876000h
                                  rule: duration(self) >= duration('24h') && duration(self)
                                    <= duration('876000h') && duration(self).getSeconds()
                                    % 86400 == 0
                            required:
                            - mode
                            - retention
                            type: object
                          pathStyle:
                            description: PathStyle puts the bucket into the path of
                              requests instead of the host name.
                            type: boolean
                          prefix:
                            description: Prefix of all objects.
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                          region:
                            description: Region of the bucket. Empty means that the
                              server is asked.
                            maxLength: 64
                            type: string
                        required:
                        - bucket
                        type: object
                      volume:
                        description: Volume is a directory on a volume.
                        properties:
                          claimName:
                            description: ClaimName names a PersistentVolumeClaim.
                              All members mount that of an archive, so it must be
                              ReadWriteMany then.
                            maxLength: 253
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          path:
                            description: Path of the directory within the volume.
                            maxLength: 512
                            pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: set either s3 or volume
                      rule: has(self.s3) != has(self.volume)
                required:
                - target
                type: object
              bootstrap:
                default: {}
                description: |-
                  Bootstrap selects the data with which a new cluster begins. It has no effect once the cluster is initialized, or
                  if its volumes already hold data.
                properties:
                  empty:
                    description: Empty begins without data. Write it as {}.
                    type: object
                  migration:
                    description: Migration copies a running etcd, and takes over from
                      it.
                    properties:
                      acceptAuthBypass:
                        description: |-
                          AcceptAuthBypass permits a migration from etcd before 3.5.36 with authentication enabled. Once the cut-over has
                          frozen such an etcd, anyone who can connect to it can disable its authentication and read all keys. Prefer to
                          upgrade etcd. A change of this field begins the copy again.
                        type: boolean
                      cutOver:
                        description: |-
                          CutOver ends the migration as soon as the copy is complete: etcd is frozen and rejects all writes from then on,
                          and this cluster opens to clients.
                        type: boolean
                      endpoints:
                        description: |-
                          Endpoints are the client URLs of etcd's members. Name the members themselves: a frozen etcd is not ready, so a
                          Service may have no endpoints.
                        items:
                          maxLength: 512
                          pattern: ^https?://[^/@?#\s]+$
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      secretName:
                        description: |-
                          SecretName names a Secret with the credentials: ca.crt, tls.crt and tls.key, or username and password, as far as
                          etcd needs them. With authentication they must have the role root. A change of the Secret begins the copy again.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - endpoints
                    type: object
                  restore:
                    description: Restore begins with the data of a backup, and fails
                      if there is none.
                    properties:
                      backupName:
                        description: BackupName names a backup. With time or revision,
                          the archive is replayed on it.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      branch:
                        description: 'Branch selects exactly one history. It is needed
                          only if several fit: status.restore.message then lists them.'
                        maxLength: 64
                        pattern: ^[0-9a-f]{16}-[0-9]+(\.[0-9a-f]+)?$
                        type: string
                      clusterID:
                        description: |-
                          ClusterID selects the old cluster with this ID, and the clusters that were restored or recovered from it. It is
                          needed only if the location also has other clusters.
                        maxLength: 16
                        pattern: ^[0-9a-f]{16}$
                        type: string
                      file:
                        description: |-
                          File is a snapshot file at the location, as etcdctl snapshot save writes it for etcd or Raftsman. It may be
                          compressed as .zip, .gz or .zst.
                        maxLength: 512
                        pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                        type: string
                      from:
                        description: |-
                          From is the directory with the backups. That of a RaftCluster is its target with NAMESPACE/NAME appended to the
                          prefix or path. Empty means the directory of the RaftBackup that backupName names, or else this cluster's own.
                        properties:
                          s3:
                            description: S3 is a bucket of Amazon S3, or of another
                              server with its API.
                            properties:
                              bucket:
                                description: Bucket must exist.
                                maxLength: 222
                                pattern: ^[a-zA-Z0-9][-._a-zA-Z0-9]+[a-zA-Z0-9]$
                                type: string
                              caSecretName:
                                description: CASecretName names a Secret whose ca.crt
                                  holds the roots of the server. Empty means the public
                                  roots.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                                type: string
                              credentialsSecretName:
                                description: |-
                                  CredentialsSecretName names a Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Empty means the
                                  Pod's own identity: that of the members' ServiceAccount, or of the node.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                                type: string
                              endpoint:
                                description: Endpoint is the URL of the server. Empty
                                  means Amazon S3.
                                maxLength: 512
                                pattern: ^https?://[^/@?#\s]+/?$
                                type: string
                              objectLock:
                                description: ObjectLock protects new objects from
                                  deletion. The bucket must have Object Lock enabled.
                                properties:
                                  mode:
                                    description: Mode is Governance, which privileged
                                      users can override, or Compliance.
                                    enum:
                                    - Governance
                                    - Compliance
                                    type: string
                                  retention:
                                    description: Retention is how long an object is
                                      protected, in whole days, such as 720h.
                                    maxLength: 32
                                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                                    type: string
                                    x-kubernetes-validations:
                                    - message: objectLock.retention must be a multiple
                                        of 24h, such as 720h, and at most 876000h
                                      rule: duration(self) >= duration('24h') && duration(self)
                                        <= duration('876000h') && duration(self).getSeconds()
                                        % 86400 == 0
                                required:
                                - mode
                                - retention
                                type: object
                              pathStyle:
                                description: PathStyle puts the bucket into the path
                                  of requests instead of the host name.
                                type: boolean
                              prefix:
                                description: Prefix of all objects.
                                maxLength: 512
                                pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                                type: string
                              region:
                                description: Region of the bucket. Empty means that
                                  the server is asked.
                                maxLength: 64
                                type: string
                            required:
                            - bucket
                            type: object
                          volume:
                            description: Volume is a directory on a volume.
                            properties:
                              claimName:
                                description: ClaimName names a PersistentVolumeClaim.
                                  All members mount that of an archive, so it must
                                  be ReadWriteMany then.
                                maxLength: 253
                                pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                                type: string
                              path:
                                description: Path of the directory within the volume.
                                maxLength: 512
                                pattern: ^[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*(/[-_=a-zA-Z0-9][-_=.:+a-zA-Z0-9]*)*/?$
                                type: string
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: set either s3 or volume
                          rule: has(self.s3) != has(self.volume)
                      identitySecretName:
                        description: |-
                          IdentitySecretName names a Secret whose key "identity" holds private keys of age, for encrypted backups. Empty
                          means the one in the spec of the RaftBackup, or else that of spec.backup.encryption.
                        maxLength: 253
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      keepRevision:
                        description: |-
                          KeepRevision continues at the restored revision. By default the revision is raised and everything before it is
                          compacted, so that no watcher or cache keeps a later write. Set it only if no write has followed the restored
                          state.
                        type: boolean
                      publicKeys:
                        description: |-
                          PublicKeys are status.signing.publicKey of the old clusters. The restore uses only objects that one of them or
                          this cluster's own key verifies. Without from, the key of the RaftBackup or the keys of spec.backup.signing are
                          added. Without any key, signatures are not verified.
                        items:
                          description: |-
                            PublicKey is an Ed25519 public key that verifies backups and archives. It is the line between BEGIN and END in the
                            key's PEM file.
                          maxLength: 60
                          pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                          type: string
                        maxItems: 16
                        type: array
                        x-kubernetes-list-type: atomic
                      revision:
                        description: Revision restores the state at this revision.
                        format: int64
                        minimum: 1
                        type: integer
                      skipHashCheck:
                        description: SkipHashCheck accepts a file without a checksum,
                          such as etcd's member/snap/db. It may lack the last writes.
                        type: boolean
                      time:
                        description: Time restores the state at the beginning of this
                          second, such as 2026-12-24T14:05:00Z. It needs an archive.
                        maxLength: 25
                        pattern: ^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(Z|[-+]\d\d:\d\d)$
                        type: string
                      timeout:
                        default: 12h
                        description: Timeout is how long the Job of the restore may
                          take, from its creation, before it fails.
                        maxLength: 32
                        pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                        type: string
                        x-kubernetes-validations:
                        - message: restore.timeout must be a duration between 1s and
                            720h
                          rule: duration(self) >= duration('1s') && duration(self)
                            <= duration('720h')
                    type: object
                    x-kubernetes-validations:
                    - message: 'restore.time and restore.revision exclude each other:
                        remove one'
                      rule: '!(has(self.time) && has(self.revision))'
                    - message: 'restore.file has only one state: remove backupName,
                        time, revision, clusterID and branch'
                      rule: '!has(self.file) || !(has(self.backupName) || has(self.time)
                        || has(self.revision) || has(self.clusterID) || has(self.branch))'
                    - message: 'restore.file has no signature that could be verified:
                        remove publicKeys'
                      rule: '!(has(self.file) && has(self.publicKeys))'
                    - message: 'restore.file needs a location: set restore.from'
                      rule: '!has(self.file) || has(self.from)'
                    - message: 'restore.skipHashCheck applies only to restore.file:
                        remove it'
                      rule: has(self.file) || !has(self.skipHashCheck) || !self.skipHashCheck
                type: object
                x-kubernetes-validations:
                - message: 'bootstrap.empty, bootstrap.restore and bootstrap.migration
                    exclude each other: keep one'
                  rule: '[has(self.empty), has(self.restore), has(self.migration)].filter(isSet,
                    isSet).size() <= 1'
              disruptionBudget:
                description: DisruptionBudget protects the members when nodes are
                  drained.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Enabled false makes the operator's PodDisruptionBudget select no Pod. Set it if you create your own: Kubernetes
                      does not evict a Pod that two budgets select.
                    type: boolean
                type: object
              electionTimeout:
                default: 1s
                description: ElectionTimeout is the time without contact to the leader
                  after which a member starts an election.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: electionTimeout must be between 100ms and 60s
                  rule: duration(self) >= duration('100ms') && duration(self) <= duration('60s')
              heartbeatInterval:
                default: 100ms
                description: HeartbeatInterval is the interval between leader heartbeats.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: heartbeatInterval must be between 10ms and 10s
                  rule: duration(self) >= duration('10ms') && duration(self) <= duration('10s')
              image:
                description: |-
                  Image of the members. Empty means the operator's own image: an upgrade of the operator then also upgrades the
                  members. If an image is set, the members keep it until it is changed here. If the image tag is a version, an
                  upgrade that skips a minor version and a downgrade are rejected (UnsupportedUpgradePath) before any Pod is
                  replaced.
                maxLength: 512
                type: string
              imagePullPolicy:
                default: IfNotPresent
                description: ImagePullPolicy of the members' image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                description: |-
                  ImagePullSecrets are the Secrets of this namespace that are used to pull the image. Empty means the pull secrets
                  of the operator's installation (the chart's imagePullSecrets), which must then exist in this namespace under the
                  same names.
                items:
                  description: |-
                    LocalObjectReference contains enough information to let you locate the
                    referenced object inside the same namespace.
                  properties:
                    name:
                      default: ""
                      description: |-
                        Name of the referent.
                        This field is effectively required, but due to backwards compatibility is
                        allowed to be empty. Instances of this type with an empty value here are
                        almost certainly wrong.
                        More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names
                      type: string
                  type: object
                  x-kubernetes-map-type: atomic
                maxItems: 16
                type: array
              labels:
                additionalProperties:
                  type: string
                description: Labels are added to the members' Pods. They cannot override
                  the operator's own labels.
                type: object
              networkPolicy:
                description: NetworkPolicy selects who may connect to the members.
                properties:
                  clients:
                    description: |-
                      Clients may connect to the client port. Empty means all, as long as clients need a certificate (spec.tls.clients
                      is Require). A cluster that accepts clients without a certificate has a NetworkPolicy only if this list is not
                      empty.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          description: |-
                            ipBlock defines policy on a particular IPBlock. If this field is set then
                            neither of the other fields can be.
                          properties:
                            cidr:
                              description: |-
                                cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: |-
                                except is a slice of CIDRs that should not be included within an IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows
                            standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the namespaces selected by namespaceSelector.
                            Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label
                            selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the Namespaces selected by NamespaceSelector.
                            Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: true
                    description: Enabled false removes the NetworkPolicy. Set it if
                      you write your own.
                    type: boolean
                  metrics:
                    description: Metrics may connect to the metrics port. Empty means
                      all if clients need a certificate, and none otherwise.
                    items:
                      description: |-
                        NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of
                        fields are allowed
                      properties:
                        ipBlock:
                          description: |-
                            ipBlock defines policy on a particular IPBlock. If this field is set then
                            neither of the other fields can be.
                          properties:
                            cidr:
                              description: |-
                                cidr is a string representing the IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: |-
                                except is a slice of CIDRs that should not be included within an IPBlock
                                Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows
                            standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the namespaces selected by namespaceSelector.
                            Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label
                            selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects
                            the pods matching podSelector in the Namespaces selected by NamespaceSelector.
                            Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector
                                requirements. The requirements are ANDed.
                              items:
                                description: |-
                                  A label selector requirement is a selector that contains values, a key, and an operator that
                                  relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector
                                      applies to.
                                    type: string
                                  operator:
                                    description: |-
                                      operator represents a key's relationship to a set of values.
                                      Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: |-
                                      values is an array of string values. If the operator is In or NotIn,
                                      the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                      the values array must be empty. This array is replaced during a strategic
                                      merge patch.
                                    items:
                                      type: string
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: |-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                                map is equivalent to an element of matchExpressions, whose key field is "key", the
                                operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                          x-kubernetes-map-type: atomic
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              nodeSelector:
                additionalProperties:
                  type: string
                description: NodeSelector restricts the nodes on which members run.
                type: object
              paused:
                description: Paused stops all changes by the operator. It still updates
                  the status, and renews certificates and roots.
                type: boolean
              podSecurityContext:
                description: |-
                  PodSecurityContext replaces the security context of the members' Pods. By default they run as user and group
                  65532 and meet the restricted Pod Security Standard. On OpenShift no IDs are set, because OpenShift assigns them
                  by namespace. If another platform does the same, set {runAsNonRoot: true, seccompProfile: {type:
                  RuntimeDefault}}. Without fsGroup the volumes must be writable for the members' user.
                properties:
                  appArmorProfile:
                    description: |-
                      appArmorProfile is the AppArmor options to use by the containers in this pod.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: |-
                          localhostProfile indicates a profile loaded on the node that should be used.
                          The profile must be preconfigured on the node to work.
                          Must match the loaded name of the profile.
                          Must be set if and only if type is "Localhost".
                        type: string
                      type:
                        description: |-
                          type indicates which kind of AppArmor profile will be applied.
                          Valid options are:
                            Localhost - a profile pre-loaded on the node.
                            RuntimeDefault - the container runtime's default profile.
                            Unconfined - no AppArmor enforcement.
                        type: string
                    required:
                    - type
                    type: object
                  fsGroup:
                    description: |-
                      A special supplemental group that applies to all containers in a pod.
                      Some volume types allow the Kubelet to change the ownership of that volume
                      to be owned by the pod:

                      1. The owning GID will be the FSGroup
                      2. The setgid bit is set (new files created in the volume will be owned by FSGroup)
                      3. The permission bits are OR'd with rw-rw----

                      If unset, the Kubelet will not modify the ownership and permissions of any volume.
                      Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  fsGroupChangePolicy:
                    description: |-
                      fsGroupChangePolicy defines behavior of changing ownership and permission of the volume
                      before being exposed inside Pod. This field will only apply to
                      volume types which support fsGroup based ownership(and permissions).
                      It will have no effect on ephemeral volume types such as: secret, configmaps
                      and emptydir.
                      Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  runAsGroup:
                    description: |-
                      The GID to run the entrypoint of the container process.
                      Uses runtime default if unset.
                      May also be set in SecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence
                      for that container.
                      Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  runAsNonRoot:
                    description: |-
                      Indicates that the container must run as a non-root user.
                      If true, the Kubelet will validate the image at runtime to ensure that it
                      does not run as UID 0 (root) and fail to start the container if it does.
                      If unset or false, no such validation will be performed.
                      May also be set in SecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence.
                    type: boolean
                  runAsUser:
                    description: |-
                      The UID to run the entrypoint of the container process.
                      Defaults to user specified in image metadata if unspecified.
                      May also be set in SecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence
                      for that container.
                      Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  seLinuxChangePolicy:
                    description: |-
                      seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod.
                      It has no effect on nodes that do not support SELinux or to volumes does not support SELinux.
                      Valid values are "MountOption" and "Recursive".

                      "Recursive" means relabeling of all files on all Pod volumes by the container runtime.
                      This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                      "MountOption" mounts all eligible Pod volumes with `-o context` mount option.
                      This requires all Pods that share the same volume to use the same SELinux label.
                      It is not possible to share the same volume among privileged and unprivileged Pods.
                      Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes
                      whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their
                      CSIDriver instance. Other volumes are always re-labelled recursively.

                      If not specified, "MountOption" is used.

                      This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                      All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  seLinuxOptions:
                    description: |-
                      The SELinux context to be applied to all containers.
                      If unspecified, the container runtime will allocate a random SELinux context for each
                      container.  May also be set in SecurityContext.  If set in
                      both SecurityContext and PodSecurityContext, the value specified in SecurityContext
                      takes precedence for that container.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      level:
                        description: Level is SELinux level label that applies to
                          the container.
                        type: string
                      role:
                        description: Role is a SELinux role label that applies to
                          the container.
                        type: string
                      type:
                        description: Type is a SELinux type label that applies to
                          the container.
                        type: string
                      user:
                        description: User is a SELinux user label that applies to
                          the container.
                        type: string
                    type: object
                  seccompProfile:
                    description: |-
                      The seccomp options to use by the containers in this pod.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: |-
                          localhostProfile indicates a profile defined in a file on the node should be used.
                          The profile must be preconfigured on the node to work.
                          Must be a descending path, relative to the kubelet's configured seccomp profile location.
                          Must be set if type is "Localhost". Must NOT be set for any other type.
                        type: string
                      type:
                        description: |-
                          type indicates which kind of seccomp profile will be applied.
                          Valid options are:

                          Localhost - a profile defined in a file on the node should be used.
                          RuntimeDefault - the container runtime default profile should be used.
                          Unconfined - no profile should be applied.
                        type: string
                    required:
                    - type
                    type: object
                  supplementalGroups:
                    description: |-
                      A list of groups applied to the first process run in each container, in
                      addition to the container's primary GID and fsGroup (if specified).  If
                      the SupplementalGroupsPolicy feature is enabled, the
                      supplementalGroupsPolicy field determines whether these are in addition
                      to or instead of any group memberships defined in the container image.
                      If unspecified, no additional groups are added, though group memberships
                      defined in the container image may still be used, depending on the
                      supplementalGroupsPolicy field.
                      Note that this field cannot be set when spec.os.name is windows.
                    items:
                      format: int64
                      type: integer
                    type: array
                    x-kubernetes-list-type: atomic
                  supplementalGroupsPolicy:
                    description: |-
                      Defines how supplemental groups of the first container processes are calculated.
                      Valid values are "Merge" and "Strict". If not specified, "Merge" is used.
                      (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled
                      and the container runtime must implement support for this feature.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  sysctls:
                    description: |-
                      Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported
                      sysctls (by the container runtime) might fail to launch.
                      Note that this field cannot be set when spec.os.name is windows.
                    items:
                      description: Sysctl defines a kernel parameter to be set
                      properties:
                        name:
                          description: Name of a property to set
                          type: string
                        value:
                          description: Value of a property to set
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  windowsOptions:
                    description: |-
                      The Windows specific settings applied to all containers.
                      If unspecified, the options within a container's SecurityContext will be used.
                      If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                      Note that this field cannot be set when spec.os.name is linux.
                    properties:
                      gmsaCredentialSpec:
                        description: |-
                          GMSACredentialSpec is where the GMSA admission webhook
                          (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the
                          GMSA credential spec named by the GMSACredentialSpecName field.
                        type: string
                      gmsaCredentialSpecName:
                        description: GMSACredentialSpecName is the name of the GMSA
                          credential spec to use.
                        type: string
                      hostProcess:
                        description: |-
                          HostProcess determines if a container should be run as a 'Host Process' container.
                          All of a Pod's containers must have the same effective HostProcess value
                          (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers).
                          In addition, if HostProcess is true then HostNetwork must also be set to true.
                        type: boolean
                      runAsUserName:
                        description: |-
                          The UserName in Windows to run the entrypoint of the container process.
                          Defaults to the user specified in image metadata if unspecified.
                          May also be set in PodSecurityContext. If set in both SecurityContext and
                          PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: string
                    type: object
                type: object
              priorityClassName:
                description: PriorityClassName of the members' Pods.
                type: string
              progressDeadline:
                default: 10m
                description: |-
                  ProgressDeadline is how long an operation (scaling, rolling update, replacement and so on) may go without
                  progress before the Stalled condition becomes True with reason DeadlineExceeded. The operator continues to try.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: progressDeadline must be a duration between 30s and 24h
                  rule: duration(self) >= duration('30s') && duration(self) <= duration('24h')
              recovery:
                description: |-
                  Recovery makes a new cluster from one surviving member after a majority has permanently lost its data.
                  Acknowledged writes may be lost. It has no effect while the cluster has a quorum.
                properties:
                  abandon:
                    description: Abandon are the names of all other members. Their
                      data is never used again.
                    items:
                      description: ObjectName is the name of an object in the same
                        namespace.
                      maxLength: 253
                      pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: set
                  clusterID:
                    description: ClusterID is status.clusterID. The recovered cluster
                      gets a new ID, so the request has no effect afterwards.
                    maxLength: 16
                    pattern: ^[0-9a-f]{16}$
                    type: string
                  confirm:
                    description: Confirm is status.recovery.plan. The operator acts
                      only while both are equal.
                    maxLength: 64
                    type: string
                  survivor:
                    description: Survivor is the name of the member whose data is
                      kept.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - abandon
                - clusterID
                - survivor
                type: object
              replicas:
                default: 3
                description: |-
                  Replicas is the number of voting members. 0 hibernates the cluster: all Pods stop, membership and volumes are
                  kept.
                format: int32
                maximum: 15
                minimum: 0
                type: integer
              requestLimits:
                description: RequestLimits bound the requests of clients.
                properties:
                  maxSize:
                    anyOf:
                    - type: integer
                    - type: string
                    description: MaxSize is the largest size of a write request. Empty
                      means 1536Ki.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: requestLimits.maxSize must be a size between 1Ki and
                        15Mi
                      rule: '!quantity(string(self)).isLessThan(quantity(''1Ki''))
                        && !quantity(string(self)).isGreaterThan(quantity(''15Mi''))'
                  maxTxnOperations:
                    description: MaxTxnOperations is the largest number of operations
                      in a transaction. Empty means 128.
                    format: int32
                    maximum: 65536
                    minimum: 1
                    type: integer
                type: object
              resources:
                description: |-
                  Resources of each member's container. CPU and memory with neither a request nor a limit get a request of 100m
                  and 256Mi. A member sizes its caches and queues from its memory limit.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims,
                      that are used by this container.

                      This field depends on the
                      DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: |-
                            Name must match the name of one entry in pod.spec.resourceClaims of
                            the Pod where this field is used. It makes that resource available
                            inside a container.
                          type: string
                        request:
                          description: |-
                            Request is the name chosen for a request in the referenced claim.
                            If empty, everything from the claim is made available, otherwise
                            only the result of this request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  limits:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      Limits describes the maximum amount of compute resources allowed.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                      x-kubernetes-int-or-string: true
                    description: |-
                      Requests describes the minimum amount of compute resources required.
                      If Requests is omitted for a container, it defaults to Limits if that is explicitly specified,
                      otherwise to an implementation-defined value. Requests cannot exceed Limits.
                      More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/
                    type: object
                type: object
              securityContext:
                description: |-
                  SecurityContext replaces the security context of the members' container. By default the container has no
                  privileges, no capabilities and a read-only root file system.
                properties:
                  allowPrivilegeEscalation:
                    description: |-
                      AllowPrivilegeEscalation controls whether a process can gain more
                      privileges than its parent process. This bool directly controls if
                      the no_new_privs flag will be set on the container process.
                      AllowPrivilegeEscalation is true always when the container is:
                      1) run as Privileged
                      2) has CAP_SYS_ADMIN
                      Note that this field cannot be set when spec.os.name is windows.
                    type: boolean
                  appArmorProfile:
                    description: |-
                      appArmorProfile is the AppArmor options to use by this container. If set, this profile
                      overrides the pod's appArmorProfile.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: |-
                          localhostProfile indicates a profile loaded on the node that should be used.
                          The profile must be preconfigured on the node to work.
                          Must match the loaded name of the profile.
                          Must be set if and only if type is "Localhost".
                        type: string
                      type:
                        description: |-
                          type indicates which kind of AppArmor profile will be applied.
                          Valid options are:
                            Localhost - a profile pre-loaded on the node.
                            RuntimeDefault - the container runtime's default profile.
                            Unconfined - no AppArmor enforcement.
                        type: string
                    required:
                    - type
                    type: object
                  capabilities:
                    description: |-
                      The capabilities to add/drop when running containers.
                      Defaults to the default set of capabilities granted by the container runtime.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      add:
                        description: Added capabilities
                        items:
                          description: Capability represent POSIX capabilities type
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      drop:
                        description: Removed capabilities
                        items:
                          description: Capability represent POSIX capabilities type
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                    type: object
                  privileged:
                    description: |-
                      Run container in privileged mode.
                      Processes in privileged containers are essentially equivalent to root on the host.
                      Defaults to false.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: boolean
                  procMount:
                    description: |-
                      procMount denotes the type of proc mount to use for the containers.
                      The default value is Default which uses the container runtime defaults for
                      readonly paths and masked paths.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  readOnlyRootFilesystem:
                    description: |-
                      Whether this container has a read-only root filesystem.
                      Default is false.
                      Note that this field cannot be set when spec.os.name is windows.
                    type: boolean
                  runAsGroup:
                    description: |-
                      The GID to run the entrypoint of the container process.
                      Uses runtime default if unset.
                      May also be set in PodSecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence.
                      Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  runAsNonRoot:
                    description: |-
                      Indicates that the container must run as a non-root user.
                      If true, the Kubelet will validate the image at runtime to ensure that it
                      does not run as UID 0 (root) and fail to start the container if it does.
                      If unset or false, no such validation will be performed.
                      May also be set in PodSecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence.
                    type: boolean
                  runAsUser:
                    description: |-
                      The UID to run the entrypoint of the container process.
                      Defaults to user specified in image metadata if unspecified.
                      May also be set in PodSecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence.
                      Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  seLinuxOptions:
                    description: |-
                      The SELinux context to be applied to the container.
                      If unspecified, the container runtime will allocate a random SELinux context for each
                      container.  May also be set in PodSecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      level:
                        description: Level is SELinux level label that applies to
                          the container.
                        type: string
                      role:
                        description: Role is a SELinux role label that applies to
                          the container.
                        type: string
                      type:
                        description: Type is a SELinux type label that applies to
                          the container.
                        type: string
                      user:
                        description: User is a SELinux user label that applies to
                          the container.
                        type: string
                    type: object
                  seccompProfile:
                    description: |-
                      The seccomp options to use by this container. If seccomp options are
                      provided at both the pod & container level, the container options
                      override the pod options.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: |-
                          localhostProfile indicates a profile defined in a file on the node should be used.
                          The profile must be preconfigured on the node to work.
                          Must be a descending path, relative to the kubelet's configured seccomp profile location.
                          Must be set if type is "Localhost". Must NOT be set for any other type.
                        type: string
                      type:
                        description: |-
                          type indicates which kind of seccomp profile will be applied.
                          Valid options are:

                          Localhost - a profile defined in a file on the node should be used.
                          RuntimeDefault - the container runtime default profile should be used.
                          Unconfined - no profile should be applied.
                        type: string
                    required:
                    - type
                    type: object
                  windowsOptions:
                    description: |-
                      The Windows specific settings applied to all containers.
                      If unspecified, the options from the PodSecurityContext will be used.
                      If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                      Note that this field cannot be set when spec.os.name is linux.
                    properties:
                      gmsaCredentialSpec:
                        description: |-
                          GMSACredentialSpec is where the GMSA admission webhook
                          (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the
                          GMSA credential spec named by the GMSACredentialSpecName field.
                        type: string
                      gmsaCredentialSpecName:
                        description: GMSACredentialSpecName is the name of the GMSA
                          credential spec to use.
                        type: string
                      hostProcess:
                        description: |-
                          HostProcess determines if a container should be run as a 'Host Process' container.
                          All of a Pod's containers must have the same effective HostProcess value
                          (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers).
                          In addition, if HostProcess is true then HostNetwork must also be set to true.
                        type: boolean
                      runAsUserName:
                        description: |-
                          The UserName in Windows to run the entrypoint of the container process.
                          Defaults to the user specified in image metadata if unspecified.
                          May also be set in PodSecurityContext. If set in both SecurityContext and
                          PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: string
                    type: object
                type: object
              service:
                description: Service configures the Service for clients.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: Annotations of the Service, for instance those that
                      configure a cloud's load balancer.
                    type: object
                  ipFamilyPolicy:
                    description: |-
                      IPFamilyPolicy is SingleStack, PreferDualStack or RequireDualStack. It applies to this Service and to the
                      headless Service of the members. Empty means SingleStack.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  loadBalancerSourceRanges:
                    description: |-
                      LoadBalancerSourceRanges are the client address ranges, in CIDR notation, that may use the load balancer. Empty
                      means all.
                    items:
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  type:
                    default: ClusterIP
                    description: |-
                      Type of the Service. NodePort and LoadBalancer make the cluster reachable from outside Kubernetes. Add the
                      outside names to tls.extraHosts. Unless tls.clients is Require, restrict access with loadBalancerSourceRanges or
                      a firewall.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'service.loadBalancerSourceRanges applies to a load balancer
                    only: set service.type to LoadBalancer, or remove the ranges'
                  rule: '!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size()
                    == 0 || self.type == ''LoadBalancer'''
              storage:
                default: {}
                description: Storage configures the volume of each member.
                properties:
                  accessMode:
                    default: ReadWriteOnce
                    description: |-
                      AccessMode of the volume. ReadWriteOncePod, if the storage driver supports it, prevents a second Pod from using
                      the volume.
                    enum:
                    - ReadWriteOnce
                    - ReadWriteOncePod
                    type: string
                  retention:
                    default: {}
                    description: Retention selects what happens to volumes that are
                      no longer used.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: WhenDeleted applies to all volumes when the RaftCluster
                          is deleted.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Delete
                        description: WhenScaled applies to the volume of a member
                          that was removed by scaling in.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    default: 1Gi
                    description: |-
                      Size of the volume. If the StorageClass allows expansion, a larger size expands all volumes while their Pods run.
                      The size can be lowered again as long as no volume claim requests it.
                    pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                    x-kubernetes-int-or-string: true
                  storageClassName:
                    description: StorageClassName names the StorageClass. Empty means
                      the default StorageClass.
                    maxLength: 253
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'storage.accessMode is immutable: keep it, or create a
                    new cluster and copy the data'
                  rule: '!has(self.accessMode) || !has(oldSelf.accessMode) || self.accessMode
                    == oldSelf.accessMode'
                - message: 'storage.storageClassName is immutable: keep it, or create
                    a new cluster and copy the data'
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName)
                    && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)
              terminationGracePeriodSeconds:
                default: 30
                description: |-
                  TerminationGracePeriodSeconds is how long a member may take to transfer leadership and finish running requests
                  when its Pod is deleted.
                format: int64
                maximum: 600
                minimum: 5
                type: integer
              tls:
                description: TLS configures encryption and certificates. By default
                  all ports use TLS with certificates from the operator.
                properties:
                  certificateLifetime:
                    description: |-
                      CertificateLifetime is how long a certificate is valid. It is renewed after two thirds of this time. Empty means
                      2160h (90 days).
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.certificateLifetime must be between 1m and 21900h
                      rule: duration(self) >= duration('1m') && duration(self) <=
                        duration('21900h')
                  clientCASecretName:
                    description: |-
                      ClientCASecretName names your own Secret whose ca.crt holds further roots of client certificates. They can sign a
                      certificate for any user, including root.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  clients:
                    description: |-
                      Clients selects what the client port accepts. Require: only TLS with a client certificate. Allow: TLS and plain
                      text; status.tls lists the plain-text clients. Disable: only plain text. With Allow and Disable every client that
                      can connect has full access. Empty means Require. Members and the operator always use TLS.
                    enum:
                    - Require
                    - Allow
                    - Disable
                    type: string
                  extraHosts:
                    description: |-
                      ExtraHosts are further DNS names and IP addresses at which clients reach the cluster, such as that of a load
                      balancer.
                    items:
                      maxLength: 253
                      pattern: ^((\*\.)?[-a-zA-Z0-9]+(\.[-a-zA-Z0-9]+)*|[0-9a-fA-F]*(:[0-9a-fA-F]*){2,7})$
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: set
                  memberSecretName:
                    description: |-
                      MemberSecretName names your own Secret (tls.crt, tls.key, ca.crt) with the certificate of the peer and admin
                      ports. It needs the URI spiffe://raftsman.dev/cluster/NAMESPACE.NAME/member. Empty means a certificate from the
                      operator.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  rootLifetime:
                    description: |-
                      RootLifetime is how long a root is valid. Its replacement begins after two thirds of this time. Empty means
                      87600h (ten years). A change replaces the roots.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.rootLifetime must be between 10m and 876000h
                      rule: duration(self) >= duration('10m') && duration(self) <=
                        duration('876000h')
                  serverSecretName:
                    description: |-
                      ServerSecretName names your own Secret (tls.crt, tls.key, ca.crt) with the certificate of the client and metrics
                      ports. Empty means a certificate from the operator.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                    type: string
                  trustDelay:
                    description: |-
                      TrustDelay is how long clients have to load a new ca.crt before the server certificate comes from the new root.
                      Empty means a third of certificateLifetime, but at least 2m, or 7m with spec.access.
                    maxLength: 32
                    pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                    type: string
                    x-kubernetes-validations:
                    - message: tls.trustDelay must be between 0s and 21900h
                      rule: duration(self) >= duration('0s') && duration(self) <=
                        duration('21900h')
                type: object
                x-kubernetes-validations:
                - message: tls.rootLifetime must be at least 4 times tls.certificateLifetime
                    (default 2160h), so that a root can be replaced in time; raise
                    rootLifetime or lower certificateLifetime
                  rule: '!has(self.rootLifetime) || duration(self.rootLifetime).getSeconds()
                    >= 4 * (has(self.certificateLifetime) ? duration(self.certificateLifetime)
                    : duration(''2160h'')).getSeconds()'
              tolerations:
                description: Tolerations of the members' Pods.
                items:
                  description: |-
                    The pod this Toleration is attached to tolerates any taint that matches
                    the triple <key,value,effect> using the matching operator <operator>.
                  properties:
                    effect:
                      description: |-
                        Effect indicates the taint effect to match. Empty means match all taint effects.
                        When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                      type: string
                    key:
                      description: |-
                        Key is the taint key that the toleration applies to. Empty means match all taint keys.
                        If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                      type: string
                    operator:
                      description: |-
                        Operator represents a key's relationship to the value.
                        Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal.
                        Exists is equivalent to wildcard for value, so that a pod can
                        tolerate all taints of a particular category.
                        Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                      type: string
                    tolerationSeconds:
                      description: |-
                        TolerationSeconds represents the period of time the toleration (which must be
                        of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default,
                        it is not set, which means tolerate the taint forever (do not evict). Zero and
                        negative values will be treated as 0 (evict immediately) by the system.
                      format: int64
                      type: integer
                    value:
                      description: |-
                        Value is the taint value the toleration matches to.
                        If the operator is Exists, the value should be empty, otherwise just a regular string.
                      type: string
                  type: object
                maxItems: 64
                type: array
              topologySpreadConstraints:
                description: |-
                  TopologySpreadConstraints of the members' Pods. Empty means: preferably one member per node, spread evenly over
                  zones. A constraint without a labelSelector selects the members of this cluster.
                items:
                  description: TopologySpreadConstraint specifies how to spread matching
                    pods among the given topology.
                  properties:
                    labelSelector:
                      description: |-
                        LabelSelector is used to find matching pods.
                        Pods that match this label selector are counted to determine the number of pods
                        in their corresponding topology domain.
                      properties:
                        matchExpressions:
                          description: matchExpressions is a list of label selector
                            requirements. The requirements are ANDed.
                          items:
                            description: |-
                              A label selector requirement is a selector that contains values, a key, and an operator that
                              relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector
                                  applies to.
                                type: string
                              operator:
                                description: |-
                                  operator represents a key's relationship to a set of values.
                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                type: string
                              values:
                                description: |-
                                  values is an array of string values. If the operator is In or NotIn,
                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                  the values array must be empty. This array is replaced during a strategic
                                  merge patch.
                                items:
                                  type: string
                                type: array
                                x-kubernetes-list-type: atomic
                            required:
                            - key
                            - operator
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: |-
                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                          type: object
                      type: object
                      x-kubernetes-map-type: atomic
                    matchLabelKeys:
                      description: |-
                        MatchLabelKeys is a set of pod label keys to select the pods over which
                        spreading will be calculated. The keys are used to lookup values from the
                        incoming pod labels, those key-value labels are ANDed with labelSelector
                        to select the group of existing pods over which spreading will be calculated
                        for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector.
                        MatchLabelKeys cannot be set when LabelSelector isn't set.
                        Keys that don't exist in the incoming pod labels will
                        be ignored. A null or empty list means only match against labelSelector.

                        This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                      items:
                        type: string
                      type: array
                      x-kubernetes-list-type: atomic
                    maxSkew:
                      description: |-
                        MaxSkew describes the degree to which pods may be unevenly distributed.
                        When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference
                        between the number of matching pods in the target topology and the global minimum.
                        The global minimum is the minimum number of matching pods in an eligible domain
                        or zero if the number of eligible domains is less than MinDomains.
                        For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                        labelSelector spread as 2/2/1:
                        In this case, the global minimum is 1.
                        | zone1 | zone2 | zone3 |
                        |  P P  |  P P  |   P   |
                        - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2;
                        scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2)
                        violate MaxSkew(1).
                        - if MaxSkew is 2, incoming pod can be scheduled onto any zone.
                        When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence
                        to topologies that satisfy it.
                        It's a required field. Default value is 1 and 0 is not allowed.
                      format: int32
                      type: integer
                    minDomains:
                      description: |-
                        MinDomains indicates a minimum number of eligible domains.
                        When the number of eligible domains with matching topology keys is less than minDomains,
                        Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed.
                        And when the number of eligible domains with matching topology keys equals or greater than minDomains,
                        this value has no effect on scheduling.
                        As a result, when the number of eligible domains is less than minDomains,
                        scheduler won't schedule more than maxSkew Pods to those domains.
                        If value is nil, the constraint behaves as if MinDomains is equal to 1.
                        Valid values are integers greater than 0.
                        When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                        For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same
                        labelSelector spread as 2/2/2:
                        | zone1 | zone2 | zone3 |
                        |  P P  |  P P  |  P P  |
                        The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0.
                        In this situation, new pod with the same labelSelector cannot be scheduled,
                        because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones,
                        it will violate MaxSkew.
                      format: int32
                      type: integer
                    nodeAffinityPolicy:
                      description: |-
                        NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector
                        when calculating pod topology spread skew. Options are:
                        - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations.
                        - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                        If this value is nil, the behavior is equivalent to the Honor policy.
                      type: string
                    nodeTaintsPolicy:
                      description: |-
                        NodeTaintsPolicy indicates how we will treat node taints when calculating
                        pod topology spread skew. Options are:
                        - Honor: nodes without taints, along with tainted nodes for which the incoming pod
                        has a toleration, are included.
                        - Ignore: node taints are ignored. All nodes are included.

                        If this value is nil, the behavior is equivalent to the Ignore policy.
                      type: string
                    topologyKey:
                      description: |-
                        TopologyKey is the key of node labels. Nodes that have a label with this key
                        and identical values are considered to be in the same topology.
                        We consider each <key, value> as a "bucket", and try to put balanced number
                        of pods into each bucket.
                        We define a domain as a particular instance of a topology.
                        Also, we define an eligible domain as a domain whose nodes meet the requirements of
                        nodeAffinityPolicy and nodeTaintsPolicy.
                        e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology.
                        And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology.
                        It's a required field.
                      type: string
                    whenUnsatisfiable:
                      description: |-
                        WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy
                        the spread constraint.
                        - DoNotSchedule (default) tells the scheduler not to schedule it.
                        - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                          but giving higher precedence to topologies that would help reduce the
                          skew.
                        A constraint is considered "Unsatisfiable" for an incoming pod
                        if and only if every possible node assignment for that pod would violate
                        "MaxSkew" on some topology.
                        For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same
                        labelSelector spread as 3/1/1:
                        | zone1 | zone2 | zone3 |
                        | P P P |   P   |   P   |
                        If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled
                        to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies
                        MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler
                        won't make it *more* imbalanced.
                        It's a required field.
                      type: string
                  required:
                  - maxSkew
                  - topologyKey
                  - whenUnsatisfiable
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-validations:
                - message: maxSkew and minDomains must be at most 2147483647
                  rule: self.all(c, c.maxSkew <= 2147483647 && (!has(c.minDomains)
                    || c.minDomains <= 2147483647))
              watchProgressNotifyInterval:
                description: |-
                  WatchProgressNotifyInterval is the interval between progress notifications on idle watches that request them.
                  Empty means the members' default of 10m. kube-apiserver works best with 5s.
                maxLength: 32
                pattern: ^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$
                type: string
                x-kubernetes-validations:
                - message: watchProgressNotifyInterval must be between 1s and 1h
                  rule: duration(self) >= duration('1s') && duration(self) <= duration('1h')
            type: object
            x-kubernetes-validations:
            - message: 'replicas must be odd (or 0 to hibernate): an even number of
                members tolerates no more failures than one member fewer; choose an
                odd number or set allowEvenReplicas: true'
              rule: '!has(self.replicas) || self.replicas % 2 == 1 || self.replicas
                == 0 || (has(self.allowEvenReplicas) && self.allowEvenReplicas)'
            - message: electionTimeout must be at least 5 times heartbeatInterval,
                or a few lost heartbeats cause an election although the leader is
                healthy; raise electionTimeout or lower heartbeatInterval
              rule: '!has(self.electionTimeout) || !has(self.heartbeatInterval) ||
                duration(self.electionTimeout) >= duration(self.heartbeatInterval)
                + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)
                + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)'
            - message: 'bootstrap.restore has no source: set its from or backupName,
                or spec.backup'
              rule: '!has(self.bootstrap) || !has(self.bootstrap.restore) || has(self.bootstrap.restore.from)
                || has(self.bootstrap.restore.backupName) || has(self.backup)'
          status:
            description: |-
              RaftClusterStatus is the observed state of the cluster. The operator also relies on clusterID, hibernatedReplicas,
              operation, restore, recovery, abandonedClusterIDs and the condition Initialized as persisted state. It computes all
              other fields from scratch.
            properties:
              abandonedClusterIDs:
                description: |-
                  AbandonedClusterIDs are the IDs that the cluster had before its last recoveries. A member of one of them moves
                  its data aside when it starts.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              archive:
                description: Archive is the state of the archive of changes.
                properties:
                  branch:
                    description: |-
                      Branch is the ID of the history that the leader archives. It changes if the target holds another history of this
                      cluster, for example after the volumes of all members were restored from snapshots.
                    type: string
                  notice:
                    description: Notice says that the current leader has begun a new
                      branch, or has found a gap in the archive.
                    type: string
                  revision:
                    description: Revision is the newest archived revision.
                    format: int64
                    type: integer
                  until:
                    description: |-
                      Until is the time of the newest state that can be restored. Its age is the recovery point. It is absent
                      while the leader knows of no such state.
                    format: date-time
                    type: string
                type: object
              clientSecretName:
                description: |-
                  ClientSecretName names the Secret (tls.crt, tls.key, ca.crt) with a client certificate that has full access. It
                  is empty while the members accept no TLS from clients.
                type: string
              clusterID:
                description: |-
                  ClusterID is the ID of the cluster, 16 hex digits. It is set when the cluster is bootstrapped. Only a recovery
                  changes it.
                type: string
              conditions:
                description: Conditions of the cluster. Package v1beta1 defines all
                  types and reasons.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              details:
                description: Details are the whole texts of the conditions' messages
                  that were cut to about 200 characters.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              endpoint:
                description: Endpoint is the URL of the cluster for clients inside
                  Kubernetes.
                type: string
              hibernatedReplicas:
                description: |-
                  HibernatedReplicas is the number of Pods that the cluster had before it was hibernated, 0 if it is not
                  hibernated.
                format: int32
                type: integer
              leader:
                description: Leader is the name of the member that is the Raft leader.
                type: string
              learners:
                description: Learners is the number of members that receive the log
                  but do not vote yet.
                format: int32
                type: integer
              members:
                description: Members are the Pods and the members of the Raft membership,
                  by name.
                items:
                  description: MemberStatus is the observed state of one member.
                  properties:
                    disk:
                      description: |-
                        Disk is the state of the member's disk: ok; filling, if the free space is less than twice the limit below which
                        the data may not grow; low, if it is below that limit; or full, if only the space for repairs is left.
                      type: string
                    id:
                      description: ID is the member ID, 16 hex digits.
                      type: string
                    lag:
                      description: 'Lag of the member behind the leader: ok, behind
                        or far.'
                      type: string
                    lastKnownState:
                      description: LastKnownState is the last known state of the member's
                        disk while the quorum is lost, from its newest report.
                      properties:
                        boot:
                          description: |-
                            Boot is the time of the member's last start, in milliseconds since 1970. It increases with every start on this
                            disk.
                          format: int64
                          type: integer
                        commitIndex:
                          description: CommitIndex is the highest index that the member
                            knows to be committed.
                          format: int64
                          type: integer
                        lastIndex:
                          description: LastIndex is the index of the last entry in
                            its log.
                          format: int64
                          type: integer
                        lastSeen:
                          description: LastSeen is when the member last answered the
                            operator. It is not set while the member answers.
                          format: date-time
                          type: string
                        lastTerm:
                          description: |-
                            LastTerm is the term of the last entry in its log. The newest log has the highest LastTerm and, among equals, the
                            highest LastIndex.
                          format: int64
                          type: integer
                        revision:
                          description: Revision is the revision that its store has
                            applied.
                          format: int64
                          type: integer
                        term:
                          description: Term is the newest Raft term that the member
                            knows.
                          format: int64
                          type: integer
                      required:
                      - boot
                      - commitIndex
                      - lastIndex
                      - term
                      type: object
                    name:
                      description: Name of the member and of its Pod.
                      type: string
                    node:
                      description: Node on which the member's Pod runs.
                      type: string
                    ready:
                      description: Ready is true if the member serves clients.
                      type: boolean
                    role:
                      description: Role is leader, voter, learner, unjoined, removed,
                        corrupt, copied, or unknown if the member does not answer.
                      type: string
                    version:
                      description: Version that the member runs.
                      type: string
                    zone:
                      description: 'Zone of that node: its label topology.kubernetes.io/zone.'
                      type: string
                  required:
                  - name
                  - ready
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              migration:
                description: Migration is the state of spec.bootstrap.migration.
                properties:
                  copiedBytes:
                    description: CopiedBytes is how much of the snapshot is downloaded.
                    format: int64
                    type: integer
                  findings:
                    description: Findings are results of the pre-flight checks that
                      do not prevent the migration.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  lag:
                    description: Lag is how many revisions the copy was behind etcd
                      when they were last compared.
                    format: int64
                    type: integer
                  phase:
                    description: |-
                      Phase is Checking, Copying, Comparing, Following (ready for the cut-over), CuttingOver or Complete; or Skipped,
                      if the volumes already held a cluster.
                    type: string
                  revision:
                    description: Revision is that of the copy.
                    format: int64
                    type: integer
                  snapshotBytes:
                    description: SnapshotBytes is the size of the snapshot.
                    format: int64
                    type: integer
                required:
                - phase
                type: object
              observedGeneration:
                description: ObservedGeneration is the generation of the spec that
                  this status refers to.
                format: int64
                type: integer
              operation:
                description: Operation is the operation that the operator performs.
                  It is written before the operation starts.
                properties:
                  member:
                    description: Member that the current step concerns, if any.
                    type: string
                  progressedAt:
                    description: |-
                      ProgressedAt is when the number of updated Pods, voters or learners last changed during the operation.
                      spec.progressDeadline counts from this time.
                    format: date-time
                    type: string
                  startedAt:
                    description: StartedAt is when the operation began.
                    format: date-time
                    type: string
                  step:
                    description: Step that the operator is about to perform or waits
                      for.
                    type: string
                  type:
                    description: Type of the operation.
                    type: string
                required:
                - startedAt
                - type
                type: object
              readyReplicas:
                description: ReadyReplicas is the number of members that serve clients.
                format: int32
                type: integer
              reason:
                description: |-
                  Reason is what the operator does or waits for, followed by the problems that need a person, such as
                  RollingUpdate,ArchiveFailing. It is QuorumHealthy if there is neither. Programs should read the conditions.
                type: string
              recovery:
                description: Recovery is the plan for spec.recovery, and its progress.
                properties:
                  evidence:
                    description: Evidence has one line for each disk.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  mayBeLost:
                    description: MayBeLost says which writes the recovered cluster
                      may lack.
                    type: string
                  newClusterID:
                    description: NewClusterID is the ID of the recovered cluster.
                      It is set when the recovery begins.
                    type: string
                  phase:
                    description: |-
                      Phase is Planned, Stopping, Running, Starting or Complete. From Running on the survivor's volume may have been
                      changed, and the recovery can no longer be canceled.
                    type: string
                  plan:
                    description: Plan is the hash to quote in spec.recovery.confirm.
                      It changes with the facts on which the plan is based.
                    type: string
                  plannedAt:
                    description: PlannedAt is when the operator first saw these facts.
                    format: date-time
                    type: string
                  steps:
                    description: Steps are what the operator does after the confirmation.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  survivor:
                    description: Survivor is the name of the member whose data is
                      kept.
                    type: string
                  survivorID:
                    description: SurvivorID is its member ID in the old cluster.
                    type: string
                required:
                - evidence
                - mayBeLost
                - phase
                - plan
                - plannedAt
                - steps
                - survivor
                - survivorID
                type: object
              replicas:
                description: Replicas is the number of Pods.
                format: int32
                type: integer
              restore:
                description: Restore is the state of the restore with which the cluster
                  begins.
                properties:
                  branch:
                    description: Branch is the ID of the history to which the restored
                      state belongs.
                    type: string
                  message:
                    description: |-
                      Message says why the restore has failed, cannot run or was skipped. A failed restore stays Running, because it
                      continues once it is corrected.
                    type: string
                  newRevision:
                    description: NewRevision is the first revision of this cluster.
                    format: int64
                    type: integer
                  phase:
                    description: Phase is Running, Starting or Complete; or Skipped,
                      if the volumes already held a cluster.
                    type: string
                  revision:
                    description: Revision is that of the restored state.
                    format: int64
                    type: integer
                  signaturesVerified:
                    description: SignaturesVerified is true if the restore has used
                      only objects that its public keys verify.
                    type: boolean
                  source:
                    description: Source is the snapshot with which the restore has
                      begun.
                    type: string
                  time:
                    description: Time is that of the restored state. It is absent
                      if the source does not record it.
                    format: date-time
                    type: string
                  unused:
                    description: Unused describes newer data at the location that
                      the restored state does not have.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  warnings:
                    description: Warnings are about things that did not make the restore
                      fail, such as a damaged backup that it has skipped.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - phase
                type: object
              selector:
                description: Selector is the label selector of the members' Pods,
                  for the scale subresource.
                type: string
              signing:
                description: Signing describes the key that signs backups and the
                  archive.
                properties:
                  problem:
                    description: Problem says why the key cannot be created, read
                      or used.
                    type: string
                  publicKey:
                    description: PublicKey verifies them. Keep it outside Kubernetes,
                      for spec.bootstrap.restore.publicKeys.
                    maxLength: 60
                    pattern: ^MCowBQYDK2VwAyEA[A-Za-z0-9+/]{43}=$
                    type: string
                type: object
              tls:
                description: TLS is the state of encryption and certificates.
                properties:
                  certificatesExpireAt:
                    description: CertificatesExpireAt is when the first certificate
                      in the cluster's Secrets, or in use by a member, expires.
                    format: date-time
                    type: string
                  clients:
                    description: Clients is the mode of the client port that all members
                      use.
                    enum:
                    - Require
                    - Allow
                    - Disable
                    type: string
                  message:
                    description: Message says what the rotation waits for.
                    type: string
                  plainTextClients:
                    description: PlainTextClients are the IP addresses of clients
                      that connect without TLS, at most 32.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  problem:
                    description: Problem names Secrets that cannot be used or written,
                      and certificates whose renewal is overdue.
                    type: string
                  rootsExpireAt:
                    description: RootsExpireAt is when the first of the two roots
                      with which the operator signs expires.
                    format: date-time
                    type: string
                  rotation:
                    description: 'Rotation is the current step while roots change:
                      Trusting, Issuing or Retiring.'
                    type: string
                  rotationRequest:
                    description: RotationRequest is the last value of the annotation
                      raftsman.dev/rotate-roots on which the operator has acted.
                    type: string
                type: object
              updatedReplicas:
                description: UpdatedReplicas is the number of Pods with the newest
                  revision of the StatefulSet's template.
                format: int32
                type: integer
              version:
                description: Version that all members run. Empty while they run different
                  versions.
                type: string
              volumeSize:
                anyOf:
                - type: integer
                - type: string
                description: VolumeSize is the largest size that any member's volume
                  claim requests. storage.size cannot be lower.
                pattern: ^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?[0-9]{1,2}))?$
                x-kubernetes-int-or-string: true
              votingMembers:
                description: VotingMembers is the number of voters in the Raft membership.
                format: int32
                type: integer
            type: object
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 45 characters: a lower case letter
            first, then letters, digits and dashes; choose another name, Services
            and Pods are named after it'
          rule: self.metadata.name.size() <= 45 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: 'storage.size must not shrink: volumes cannot be made smaller;
            keep storage.size, or create a new cluster and copy the data'
          rule: quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size)))
            >= 0 || (has(oldSelf.status) && has(oldSelf.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.status.volumeSize)))
            >= 0)
        - message: 'bootstrap.restore cannot be removed before it is complete, because
            the cluster would start empty: correct it, or delete the RaftCluster'
          rule: has(self.spec.bootstrap.restore) || !has(oldSelf.spec.bootstrap.restore)
            || (has(oldSelf.status) && has(oldSelf.status.restore) && oldSelf.status.restore.phase
            in ['Complete', 'Skipped'])
        - message: 'bootstrap.restore cannot select another state, because the cluster
            already has data: create a new RaftCluster for that, or remove bootstrap.restore'
          rule: '!has(self.spec.bootstrap.restore) || !has(oldSelf.spec.bootstrap.restore)
            || self.spec.bootstrap.restore == oldSelf.spec.bootstrap.restore || !(has(self.spec.bootstrap.restore.time)
            || has(self.spec.bootstrap.restore.revision) || has(self.spec.bootstrap.restore.backupName)
            || has(self.spec.bootstrap.restore.file)) || !(has(oldSelf.status) &&
            has(oldSelf.status.restore) && oldSelf.status.restore.phase in [''Complete'',
            ''Skipped''])'
        - message: 'bootstrap.migration cannot be removed before it is complete, because
            the cluster would start empty: correct it, or delete the RaftCluster'
          rule: has(self.spec.bootstrap.migration) || !has(oldSelf.spec.bootstrap.migration)
            || (has(oldSelf.status) && has(oldSelf.status.migration) && oldSelf.status.migration.phase
            in ['Complete', 'Skipped'])
        - message: 'bootstrap.restore and bootstrap.migration cannot be added to an
            existing RaftCluster, because they never replace data: create a new RaftCluster
            with them'
          rule: has(oldSelf.spec.bootstrap.restore) || has(oldSelf.spec.bootstrap.migration)
            || !(has(self.spec.bootstrap.restore) || has(self.spec.bootstrap.migration))
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
{{- end }}
