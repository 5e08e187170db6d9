package kubeobjects

import (
	"bytes"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
)

// TestObjects: Kubernetes decodes every object, which has its stated size, a key of its own, and no marker left.
func TestObjects(t *testing.T) {
	for _, c := range []struct {
		kind        *Kind
		least, most int
	}{
		{Pods(), 10_000, 20_000},
		{Leases(), 400, 600},
		{Events(), 600, 850},
	} {
		var buffer []byte
		keys := map[string]bool{}
		for serial := range 2 * deployments {
			key, value := c.kind.Object(&buffer, serial, int64(serial))
			decoded, _, err := scheme.Codecs.UniversalDeserializer().Decode(value, nil, nil)
			if err != nil {
				t.Fatalf("decode %s: %v", key, err)
			}

			object := decoded.(metav1.Object)
			if want := c.kind.Prefix + object.GetNamespace() + "/" + object.GetName(); string(key) != want {
				t.Fatalf("the key is %s, want %s", key, want)
			}
			if len(value) < c.least || len(value) > c.most {
				t.Fatalf("%s has %d bytes, want %d to %d", key, len(value), c.least, c.most)
			}
			if strings.Contains(string(buffer), "~~") || keys[string(key)] {
				t.Fatalf("%s has a marker, or its key is not unique: %q", key, value)
			}
			keys[string(key)] = true
		}
	}
}

// TestVersions: an update keeps the key and changes the value.
func TestVersions(t *testing.T) {
	var first, second []byte
	leases := Leases()
	key, value := leases.Object(&first, 7, 1)
	nextKey, nextValue := leases.Object(&second, 7, 2)
	if !bytes.Equal(key, nextKey) || bytes.Equal(value, nextValue) {
		t.Errorf("version 1 is %q, version 2 is %q", first, second)
	}
}

// TestPodsCompressLikeRealData: a database of OpenShift shrinks to 0.48 with Snappy and to 0.30 with zstd
// (etcd-io/bbolt#1149). Single Pods must not compress better.
func TestPodsCompressLikeRealData(t *testing.T) {
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}

	var buffer []byte
	var plain, withSnappy, withZstd float64
	pods := Pods()
	for serial := range deployments {
		_, value := pods.Object(&buffer, serial, 1)
		plain += float64(len(value))
		withSnappy += float64(len(snappy.Encode(nil, value)))
		withZstd += float64(len(encoder.EncodeAll(value, nil)))
	}

	t.Logf("%.0f bytes on average; Snappy %.2f, zstd %.2f", plain/deployments, withSnappy/plain, withZstd/plain)
	if withSnappy/plain < 0.48 || withZstd/plain < 0.30 || withSnappy/plain > 0.6 {
		t.Error("want 0.48 to 0.60 with Snappy, and at least 0.30 with zstd")
	}
}
