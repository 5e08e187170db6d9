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

// record is what a RaftBackup remembers outside its status, in the annotation api.AnnotationRecord.
//
// Velero and kubectl replace --force create an object again with its annotations, but with a new UID and without its
// status. Such a RaftBackup would look like a new request. Fourteen of them would take fourteen backups of the present
// state, and push the backups of the last fourteen days out of their schedule.
//
// Invariant: a RaftBackup has its record before its Job exists.
type record struct {
	Namespace string      `json:"namespace"`
	Name      string      `json:"name"`
	UID       types.UID   `json:"uid"`
	CreatedAt metav1.Time `json:"createdAt"`
	// Unscheduled reports that no schedule has requested this run, whatever its name, label and owner say.
	Unscheduled bool `json:"unscheduled,omitempty"`
	// Status is set once the backup has ended.
	Status *api.RaftBackupStatus `json:"status,omitempty"`
}

// recordOf returns the record of a RaftBackup, or false if it has none. A copy under another name has none: that is a
// request for another backup.
func recordOf(b *api.RaftBackup) (record, bool) {
	var r record
	if err := json.Unmarshal([]byte(b.Annotations[api.AnnotationRecord]), &r); err != nil || r.Name != b.Name {
		return record{}, false
	}
	return r, true
}

// saveRecord writes the record of a RaftBackup unless it is up to date. b gets the new annotation and resource version.
// unscheduled is used only for a new record.
func (c *Controller) saveRecord(ctx context.Context, b *api.RaftBackup, unscheduled bool) error {
	r, exists := recordOf(b)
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

// endAsRecorded ends an unfinished RaftBackup whose record shows that it has run before, and reports whether it did.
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
