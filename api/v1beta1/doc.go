// Package v1beta1 defines the Kubernetes API raftsman.dev/v1beta1. It contains the custom resources RaftCluster,
// RaftBackup and RaftBackupSchedule with their defaults and validation rules, and all condition types, reasons and
// events that the operator uses.
//
// Fields follow these conventions:
//
//   - A reference to an object in the same namespace is a string whose name ends with Name, such as secretName.
//   - A length of time is a Duration, such as 90s or 720h.
//   - A point in time has a name that ends with Time, such as startTime.
//   - A size or a rate is a quantity, such as 20Gi. An exact size has a name that ends with Bytes.
//   - Enum values begin with a capital letter, unless another API defines them.
//   - A feature that is on by default has a field named enabled. All other booleans default to false.
//
// +kubebuilder:object:generate=true
// +groupName=raftsman.dev
package v1beta1
