package v1beta1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Group and Version name this API.
const (
	Group   = "raftsman.dev"
	Version = "v1beta1"
	// The kinds of the group.
	Kind               = "RaftCluster"
	KindBackup         = "RaftBackup"
	KindBackupSchedule = "RaftBackupSchedule"
)

// GroupVersion returns Group and Version as a schema.GroupVersion.
func GroupVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: Group, Version: Version}
}

// AddToScheme registers the types of this group in a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion(), &RaftCluster{}, &RaftClusterList{}, &RaftBackup{}, &RaftBackupList{},
		&RaftBackupSchedule{}, &RaftBackupScheduleList{})
	metav1.AddToGroupVersion(s, GroupVersion())
	return nil
}
