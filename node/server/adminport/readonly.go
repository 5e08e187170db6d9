package adminport

import (
	"context"
	"time"

	"raftsman.dev/api/admin"
	"raftsman.dev/node/replication/activity"
)

// ReadOnly implements admin.Observable, the read-only subset of the admin API that the metrics port serves.
type ReadOnly struct {
	Node admin.Node
	// Recorder is nil if the member is not running Raft.
	Recorder *activity.Recorder
}

// Status implements admin.Observable. It redacts any keys that the problem descriptions quote.
func (r ReadOnly) Status(ctx context.Context, options admin.StatusOptions) (admin.Status, error) {
	status, err := r.Node.Status(ctx, options)
	if err != nil {
		return admin.Status{}, err
	}

	status.Problem = admin.RedactKeys(status.Problem)
	if status.Migration != nil {
		migration := *status.Migration
		migration.Findings = nil // they name the source's clients, which the source shows only to root
		if migration.Problem != "" {
			migration.Problem = "the migration has a problem: see the status of the RaftCluster"
		}
		status.Migration = &migration
	}
	return status, nil
}

// Activity implements admin.Observable.
func (r ReadOnly) Activity(ctx context.Context, options admin.ActivityOptions) (admin.Activity, error) {
	status, err := r.Status(ctx, admin.StatusOptions{})
	if err != nil {
		return admin.Activity{}, err
	}

	if r.Recorder == nil {
		return admin.Activity{Status: status, Time: time.Now()}, nil
	}
	return r.Recorder.Report(status, options), nil
}
