// Package v1beta1 is the API raftsman.dev/v1beta1: the RaftCluster with its defaults and validation rules, and all
// condition types, reasons and events that the operator uses. It contains no logic.
//
// +kubebuilder:object:generate=true
// +groupName=raftsman.dev
package v1beta1
