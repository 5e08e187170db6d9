package controllers

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// The error for each invalid setting must mention the setting's flag.
func TestValidateMentionsInvalidFlag(t *testing.T) {
	good := Options{MemberImage: "i", Namespace: "n", Concurrency: 1, Poll: time.Second}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for flag, invalidate := range map[string]func(*Options){
		"--member-image":     func(o *Options) { o.MemberImage = "" },
		"--metrics-insecure": func(o *Options) { o.MetricsSecurity.Insecure, o.MetricsSecurity.CertDir = true, "tls" },
		"--concurrency":      func(o *Options) { o.Concurrency = 0 },
		"--poll-interval":    func(o *Options) { o.Poll = time.Millisecond },
		"--namespace":        func(o *Options) { o.Namespace = "" },
	} {
		o := good
		invalidate(&o)
		if err := o.Validate(); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("Validate: error = %v, want one that mentions %s", err, flag)
		}
	}
}

func TestClusterIDs(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		id := newClusterID()
		if len(id) != 16 {
			t.Fatalf("newClusterID = %q, want 16 digits", id)
		}
		if strings.Trim(id, "0") == "" {
			t.Fatalf("newClusterID = %q, want a nonzero ID", id)
		}
		if seen[id] {
			t.Fatalf("newClusterID returned %q twice in %d calls, want unique IDs", id, len(seen)+1)
		}
		seen[id] = true
	}
}

// OpenShift is detected by a kind that only OpenShift has.
func TestOpenShiftIsRecognised(t *testing.T) {
	scc := schema.GroupVersionKind{Group: "security.openshift.io", Version: "v1", Kind: "SecurityContextConstraints"}
	kinds := meta.NewDefaultRESTMapper([]schema.GroupVersion{scc.GroupVersion()})
	if got, err := assignsIDs(kinds); got || err != nil {
		t.Errorf("without %s: assignsIDs = %t, %v, want false, nil", scc.Kind, got, err)
	}

	kinds.Add(scc, meta.RESTScopeRoot)
	if got, err := assignsIDs(kinds); !got || err != nil {
		t.Errorf("with %s: assignsIDs = %t, %v, want true, nil", scc.Kind, got, err)
	}
}
