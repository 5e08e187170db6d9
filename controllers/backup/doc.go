// Package backup reconciles RaftBackups and RaftBackupSchedules.
//
// A RaftBackup is a Job that runs `raftsman backup create` as a client of the cluster. The operator itself never
// connects to a backup's target, and never deletes anything there: the Job prunes after a successful backup of a
// schedule. A RaftBackup runs once, even if it is created again without its status: see record.
//
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackups,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackupschedules,verbs=list;watch
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackups/status;raftbackupschedules/status,verbs=update
package backup
