package watchcache

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"reflect"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	exactjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/client"

	api "raftsman.dev/api/v1beta1"
	"raftsman.dev/controllers/tenancy"
)

// Entry is what the cache holds of one version of an object. It is immutable.
type Entry struct {
	client.ObjectKey
	// Edition changes with the UID, the spec and the annotations, but not with the status.
	Edition uint64
	// Cluster and Schedule are the labels api.LabelCluster and api.LabelSchedule.
	Cluster, Schedule string
	// BackupOf is the name of the RaftCluster of a schedule.
	BackupOf string

	kind    *schema.GroupVersionKind
	version string
	created string // in RFC 3339 and UTC, so it sorts by time
	// refusal says why the object must not be decoded; nil if it may.
	refusal error
	// text is the object or, with a refusal, its outline; nil if the budget had no room. weight is the weight of text.
	text   []byte
	weight int64
}

// header is the parts of an object that can be read at no more cost than a copy, whatever its shape.
type header struct {
	Metadata struct {
		identity
		Created     string          `json:"creationTimestamp"`
		Annotations json.RawMessage `json:"annotations"`
		Labels      struct {
			Cluster  string `json:"raftsman.dev/cluster"`
			Schedule string `json:"raftsman.dev/schedule"`
		} `json:"labels"`
	} `json:"metadata"`
	Spec   json.RawMessage `json:"spec"`
	Status json.RawMessage `json:"status"`
}

// identity is the metadata with which the status of an object can be written.
type identity struct {
	Namespace  string `json:"namespace"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
	Version    string `json:"resourceVersion"`
	Generation int64  `json:"generation"`
}

// parse returns the entry for an object in JSON, and keeps text. It fails only if that is no object of Kubernetes.
func parse(kind *schema.GroupVersionKind, text []byte) (*Entry, error) {
	var h header
	if err := exactjson.Unmarshal(text, &h); err != nil {
		return nil, fmt.Errorf("decode the metadata of a %s: %w", kind.Kind, err)
	}

	m := h.Metadata
	edition := fnv.New64a()
	fmt.Fprintf(edition, "%s %d %s", m.UID, m.Generation, m.Annotations)
	e := &Entry{
		ObjectKey: client.ObjectKey{Namespace: m.Namespace, Name: m.Name},
		Edition:   edition.Sum64(),
		Cluster:   m.Labels.Cluster,
		Schedule:  m.Labels.Schedule,
		kind:      kind,
		version:   m.Version,
		created:   m.Created,
		text:      text,
		weight:    tenancy.Weigh(text),
	}
	if kind.Kind == api.KindBackupSchedule {
		e.BackupOf = clusterOf(h.Spec)
	}

	switch {
	case kind.Group == api.GroupVersion().Group && tenancy.Weigh(h.Spec) > tenancy.MaxSpec:
		e.refusal = tenancy.TooLarge("the spec of "+e.what(), tenancy.MaxSpec)
	case e.weight > tenancy.MaxObject:
		e.refusal = tenancy.TooLarge(e.what(), tenancy.MaxObject)
	}
	if e.refusal != nil {
		e.text = h.outline()
		e.weight = tenancy.Weigh(e.text)
	}
	return e, nil
}

// clusterOf returns the name of the RaftCluster in the spec of a schedule; empty if it has none.
func clusterOf(schedule []byte) string {
	var spec struct {
		Backup struct {
			ClusterName string `json:"clusterName"`
		} `json:"backup"`
	}
	_ = exactjson.Unmarshal(schedule, &spec) // Decode reports an invalid spec
	return spec.Backup.ClusterName
}

// outline returns the object with only its identity and its status.
func (h header) outline() []byte {
	text, _ := json.Marshal(map[string]any{"metadata": h.Metadata.identity, "status": h.Status}) // they were decoded
	return text
}

func (e *Entry) what() string { return e.kind.Kind + " " + e.Name }

func (e *Entry) size() int64 { return int64(cap(e.text)) }

func compareAge(a, b *Entry) int {
	return cmp.Or(strings.Compare(a.created, b.created), strings.Compare(a.Name, b.Name))
}

// Decode decodes the object. It returns tenancy.ErrRefused if the object is too large, or has a value that its Go type
// rejects, and another error if the cache had no room for it.
func (e *Entry) Decode(into client.Object) error {
	if e.refusal != nil {
		return e.refusal
	}
	return e.decode(e.text, into)
}

// decodeOutline decodes only the identity and the status. After an error, into has at most the identity.
func (e *Entry) decodeOutline(into client.Object) error {
	var h header
	if err := exactjson.Unmarshal(e.text, &h); err != nil {
		return fmt.Errorf("decode the metadata of %s: %w", e.what(), err)
	}

	err := tenancy.TooLarge("the status of "+e.what(), tenancy.MaxObject)
	if tenancy.Weigh(h.Status) <= tenancy.MaxObject {
		err = e.decode(h.outline(), into)
	}
	if err != nil {
		h.Status = nil
		_ = e.decode(h.outline(), into) // the first error is the cause
	}
	return err
}

func (e *Entry) decode(text []byte, into client.Object) error {
	if text == nil {
		return fmt.Errorf("%s is not in the cache", e.what())
	}

	reflect.ValueOf(into).Elem().SetZero()
	if err := exactjson.Unmarshal(text, into); err != nil {
		return fmt.Errorf("%s cannot be decoded (%w), so %w: correct it, or delete it",
			e.what(), err, tenancy.ErrRefused)
	}
	into.GetObjectKind().SetGroupVersionKind(*e.kind)
	return nil
}
