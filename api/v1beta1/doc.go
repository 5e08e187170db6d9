// Package v1beta1 is the API raftsman.dev/v1beta1: RaftCluster, RaftBackup and RaftBackupSchedule with their defaults
// and validation rules, and all condition types, reasons and events that the operator uses.
//
// Fields of one kind have one style:
//
//   - A reference to an object in the same namespace is a string whose name ends with Name, such as secretName.
//   - A length of time is a Duration, such as 90s or 720h.
//   - A point in time has a name that ends with Time, such as startTime.
//   - A size or a rate is a quantity, such as 20Gi. An exact size has a name that ends with Bytes.
//   - The values of an enumeration begin with a capital letter, unless another API defines them.
//   - A part that is on by default has the field enabled. Every other switch is false by default.
//
// +kubebuilder:object:generate=true
// +groupName=raftsman.dev
package v1beta1
