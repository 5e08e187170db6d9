package backup

import (
	"context"
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/resource"
)

// record is a copy of a RaftBackup's identity and final status, stored in the annotation api.AnnotationRecord so that
// it survives the loss of the status.
//
// Velero and kubectl replace --force recreate an object with its annotations, but with a new UID and without its
// status. Without the record, such a RaftBackup would look like a new request. Restoring fourteen daily RaftBackups
// would then take fourteen backups of the current state, and the retention policy would prune the real backups of the
// last fourteen days.
//
// Invariant: the record is written before the RaftBackup's Job is created.
type record struct {
	Namespace string      `json:"namespace"`
	Name      string      `json:"name"`
	UID       types.UID   `json:"uid"`
	CreatedAt metav1.Time `json:"createdAt"`
	// Unscheduled is set if no schedule requested this backup, regardless of its name, label and owner.
	Unscheduled bool `json:"unscheduled,omitempty"`
	// Status is set once the backup has finished.
	Status *api.RaftBackupStatus `json:"status,omitempty"`
}

// recordOf returns the RaftBackup's record, or false if it has none. The record of a copy with a different name is
// ignored, because such a copy is a request for a new backup.
func recordOf(b *api.RaftBackup) (record, bool) {
	var r record
	if err := json.Unmarshal([]byte(b.Annotations[api.AnnotationRecord]), &r); err != nil || r.Name != b.Name {
		return record{}, false
	}
	return r, true
}

// saveRecord writes the RaftBackup's record unless it is up to date, and updates b's annotations and resource version.
// unscheduled is used only when the record is created.
func (c *Controller) saveRecord(ctx context.Context, b *api.RaftBackup, unscheduled bool) error {
	r, exists := recordOf(b)
	// The record is written twice: when it is created, and when the backup has finished.
	if exists && (r.Status != nil || isUnfinished(*b)) {
		return nil
	}
	if !exists {
		r = record{Namespace: b.Namespace, Name: b.Name, UID: b.UID, CreatedAt: b.CreationTimestamp}
		r.Unscheduled = unscheduled
	}
	if !isUnfinished(*b) {
		r.Status = &b.Status
	}

	text, _ := json.Marshal(r) // API types can always be encoded
	next := b.DeepCopy()
	metav1.SetMetaDataAnnotation(&next.ObjectMeta, api.AnnotationRecord, string(text))
	patch := client.MergeFromWithOptions(b, client.MergeFromWithOptimisticLock{})
	if err := c.Objects.Patch(ctx, next, patch, client.FieldOwner(resource.FieldOwner)); err != nil {
		return fmt.Errorf("cannot set the annotation %s of RaftBackup %s: %w", api.AnnotationRecord, b.Name, err)
	}

	b.ObjectMeta = next.ObjectMeta
	return nil
}

// endAsRecorded keeps an unfinished RaftBackup from running if its record shows that it has run before. It then sets a
// final status in b, and returns true:
//
//	the record                        b is                            status
//	is from another namespace         a copy                          failed
//	has a final status                a backup that lost its status   the recorded status
//	has no status, and another UID    a copy of an unfinished backup  failed
//	has no status, and b's UID        the original, still running     unchanged; the result is false
func endAsRecorded(b *api.RaftBackup) bool {
	const advice = "it will not run again; to see the stored backups, run raftsman backup list --from LOCATION"

	r, exists := recordOf(b)
	switch {
	case !exists:
		return false
	case r.Namespace != b.Namespace:
		setState(b, api.BackupReasonFailed,
			fmt.Sprintf("this is a copy of a RaftBackup in namespace %s: %s", r.Namespace, advice))
	case r.Status != nil:
		b.Status = *r.Status
	case r.UID != b.UID:
		setState(b, api.BackupReasonFailed, "this is a copy of a RaftBackup that had not finished: "+advice)
	default:
		return false
	}
	return true
}
