package command

import "testing"

func TestGrows(t *testing.T) {
	put, del := Op{Put: &PutRequest{Key: []byte("k")}}, Op{Delete: &DeleteRequest{Key: []byte("k")}}
	read := Op{Range: &RangeRequest{Key: []byte("k")}}
	nested := func(t Txn) Op { return Op{Txn: &t} }
	for _, c := range []struct {
		what  string
		txn   Txn
		grows bool
	}{
		{"nothing", Txn{}, false},
		{"a put", Txn{Success: []Op{read, put}}, true},
		{"a put in the failure branch", Txn{Success: []Op{del}, Failure: []Op{put}}, true},
		{"a nested put", Txn{Success: []Op{nested(Txn{Failure: []Op{nested(Txn{Success: []Op{put}})}})}}, true},
		{"deletes", Txn{Success: []Op{del, nested(Txn{Success: []Op{del}})}, Failure: []Op{read}}, false},
	} {
		if got := (&Command{Txn: c.txn}).Grows(); got != c.grows {
			t.Errorf("%s: Grows = %v, want %v", c.what, got, c.grows)
		}
	}

	if (&Command{Open: true, Txn: Txn{Success: []Op{put}}}).Grows() {
		t.Error("Grows of an Open command = true, want false, because its transaction is ignored")
	}
}

// Only kube-apiserver's transaction is exempt from a lack of space. The state machine must still see that it grows.
func TestNeedsSpace(t *testing.T) {
	key := []byte(compactionKey)
	for name, change := range map[string]func(*Txn){
		"unchanged":          func(*Txn) {},
		"another key":        func(t *Txn) { t.Success[0].Put.Key = []byte("k") },
		"a large value":      func(t *Txn) { t.Success[0].Put.Value = make([]byte, 100) },
		"the previous value": func(t *Txn) { t.Success[0].Put.IgnoreValue = true },
		"a second put":       func(t *Txn) { t.Success = append(t.Success, Op{Put: &PutRequest{Key: []byte("k")}}) },
		"a put on failure":   func(t *Txn) { t.Failure[0] = Op{Put: &PutRequest{Key: []byte("k")}} },
		"a plain put":        func(t *Txn) { *t = Txn{Success: t.Success} },
	} {
		c := &Command{Txn: Txn{
			Compares: []Compare{{Key: key}},
			Success:  []Op{{Put: &PutRequest{Key: key, Value: []byte("9223372036854775807")}}},
			Failure:  []Op{{Range: &RangeRequest{Key: key}}},
		}}
		change(&c.Txn)

		if got, want := c.NeedsSpace(), name != "unchanged"; got != want {
			t.Errorf("%s: NeedsSpace = %t, want %t", name, got, want)
		}
		if !c.Grows() {
			t.Errorf("%s: Grows = false, want true", name)
		}
	}
}
