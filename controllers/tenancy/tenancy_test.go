package tenancy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func list(element string, count int) string {
	return "[" + strings.Repeat(element+",", count-1) + element + "]"
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestWeightCoversMemory decodes shapes that take much more memory than text, and measures them.
func TestWeightCoversMemory(t *testing.T) {
	var labels []string
	for i := range 20_000 {
		labels = append(labels, fmt.Sprintf(`"%x":""`, i))
	}

	for name, text := range map[string]string{
		"projected sources": list(list(`{"secret":{}}`, 256), 256),
		"empty structs":     list(list(`{}`, 256), 256),
		"variables":         list(`{"name":"A","value":"\\\"{"}`, 10_000),
		"arguments":         list(`"a"`, 50_000),
		"labels":            "{" + strings.Join(labels, ",") + "}",
		"after fieldsV1":    `[{"fieldsV1":{"f:a":{}}},"fieldsV1",` + list(`{"a":1}`, 10_000) + "]",
	} {
		var decoded any
		before := liveBytes()
		if err := json.Unmarshal([]byte(text), &decoded); err != nil {
			t.Fatal(err)
		}
		took, weight := liveBytes()-before, Weigh([]byte(text))
		runtime.KeepAlive(decoded)

		t.Logf("%s: %d bytes take %d, and weigh %d", name, len(text), took, weight)
		if took > weight*5/4 || weight > took*4 {
			t.Errorf("%s take %d bytes, but weigh %d", name, took, weight)
		}
	}
}

func TestTextHasNoStructure(t *testing.T) {
	fields := `{` + strings.Repeat(`"k:{\"name\":\"a\"}":{".":{},"f:name":{}},`, 1000) + `".":{}}`
	for _, text := range []string{`{"fieldsV1":` + fields + `}`, fmt.Sprintf(`{"annotation":%q}`, fields)} {
		if weight := Weigh([]byte(text)); weight > 3*int64(len(text)) {
			t.Errorf("%.20s: %d bytes weigh %d", text, len(text), weight)
		}
	}
}

func TestGuard(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var weight int
		_, _ = fmt.Sscan(r.URL.Query().Get("weight"), &weight)
		_, _ = io.WriteString(w, list(`{"a":1}`, weight/int(Weigh([]byte(`{"a":1},`)))))
	}))
	defer server.Close()
	guarded := &http.Client{Transport: Guard(server.Client().Transport)}

	for path, limit := range map[string]int{
		"/api/v1/namespaces/a/pods/b?":                  MaxObject,
		"/api/v1/namespaces/a/events?":                  MaxList,
		"/apis/raftsman.dev/v1beta1/raftbackups?":       MaxList,
		"/api/v1/namespaces/a/secrets?watch=true&":      0,
		"/api/v1/nodes?":                                0,
		"/apis/batch/v1/namespaces/namespaces/jobs/a/?": MaxObject,
	} {
		for _, weight := range []int{MaxObject - 1000, MaxObject + 1000, MaxList + 1000} {
			response, err := guarded.Get(fmt.Sprint(server.URL, path, "weight=", weight))
			if err != nil {
				t.Fatal(err)
			}
			_, err = io.Copy(io.Discard, response.Body)
			response.Body.Close()

			if refused := limit > 0 && weight > limit; errors.Is(err, ErrRefused) != refused {
				t.Errorf("%s with the weight %d: %v", path, weight, err)
			}
		}
	}
}

func TestBudgetLeavesRoomForOthers(t *testing.T) {
	b := NewBudget(1000)
	fill := func(namespace string) (held int64) {
		for b.Take(namespace, 10) {
			held += 10
		}
		return held
	}

	if first, second := fill("a"), fill("b"); first != 500 || second != 250 || !b.Take("c", 100) {
		t.Errorf("two namespaces hold %d and %d bytes, or leave no room for a third", first, second)
	}

	b.Return("b", 250)
	b.Return("c", 100)
	b.Return("a", 500)
	if again := fill("a"); again != 500 {
		t.Errorf("after all was returned a namespace gets %d bytes", again)
	}
}

// TestWorkersAreShared: a namespace whose reconciles do not end leaves a worker to the others, and loses no request.
func TestWorkersAreShared(t *testing.T) {
	options := Workers(2, workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	queue := options.NewQueue("", options.RateLimiter)
	defer queue.ShutDown()

	each := func(do func(reconcile.Request), names string) {
		for name := range strings.FieldsSeq(names) {
			do(reconcile.Request{NamespacedName: client.ObjectKey{Namespace: name[:1], Name: name}})
		}
	}
	want := func(names string) {
		t.Helper()
		var begun []string
		for queue.Len() > 0 {
			request, _ := queue.Get()
			begun = append(begun, request.Name)
		}
		if got := strings.Join(begun, " "); got != names || len(begun) > options.MaxConcurrentReconciles {
			t.Fatalf("the workers get %q, want %q", got, names)
		}
	}

	each(queue.Add, "a1 a2 a3 a3 b1")
	want("a1 a2 b1")
	each(queue.Add, "a1 b1") // changed during their reconciles
	want("")
	each(queue.Done, "a2 b1")
	want("a3 b1")
	each(queue.Done, "a3")
	want("")
	each(queue.Done, "a1")
	want("a1")
}
