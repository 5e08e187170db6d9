// Package backup reconciles RaftBackups and RaftBackupSchedules.
//
// For each RaftBackup, the operator creates a Job that runs `raftsman backup create` as a client of the cluster. The
// operator itself never connects to the backup target and never deletes anything there. Instead, the Job prunes old
// backups after a successful scheduled backup. A RaftBackup runs only once, even if it is recreated without its status
// (see record).
//
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackups,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackupschedules,verbs=list;watch
// +kubebuilder:rbac:groups=raftsman.dev,resources=raftbackups/status;raftbackupschedules/status,verbs=update
package backup
