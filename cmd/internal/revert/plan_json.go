package revert

import (
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// jsonReport prints a plan as one JSON object: the array "keys" with a jsonKey on each line, and a jsonSummary.
type jsonReport struct {
	*plan
	hasKeys bool
}

type jsonKey struct {
	Action string `json:"action"`
	Key    string `json:"key"`
	// KeyBase64 is set if the key is not valid UTF-8, which Key cannot represent.
	KeyBase64 []byte `json:"keyBase64,omitempty"`
	Reason    string `json:"reason,omitempty"`
	// The values are set for --show-value, unless the key does not exist in that state.
	CurrentValue  *[]byte `json:"currentValueBase64,omitempty"`
	RevertedValue *[]byte `json:"revertedValueBase64,omitempty"`
}

type jsonSummary struct {
	FromRevision int64 `json:"fromRevision"`
	// ToRevision is unknown with --from.
	ToRevision int64 `json:"toRevision,omitempty"`
	jsonCounts
	Directories []jsonDirectory `json:"directories"`
}

type jsonDirectory struct {
	Name string `json:"name"`
	jsonCounts
}

type jsonCounts struct {
	Create int `json:"create"`
	Change int `json:"change"`
	Delete int `json:"delete"`
	Skip   int `json:"skip"`
}

func (c *counts) toJSON() jsonCounts {
	return jsonCounts{Create: c[createKey], Change: c[changeKey], Delete: c[deleteKey], Skip: c.skips()}
}

func valueOf(version *mvccpb.KeyValue) *[]byte {
	if version == nil {
		return nil
	}
	return new(append([]byte{}, version.Value...)) // nil would be encoded as null
}

func (j *jsonReport) add(r row, a action) {
	key := jsonKey{Action: verbs[a], Key: string(r.key), Reason: j.skipReason(r, a)}
	if !utf8.Valid(r.key) {
		key.KeyBase64 = r.key
	}
	if slices.Contains(j.showValues, key.Key) {
		key.CurrentValue = valueOf(r.live)
		key.RevertedValue = valueOf(r.old)
	}

	separator := ","
	if !j.hasKeys {
		separator = `{"keys": [`
	}
	j.hasKeys = true
	encoded, _ := json.Marshal(key) // cannot fail for these types
	fmt.Fprintf(j.out, "%s\n  %s", separator, encoded)
}

func (j *jsonReport) finish() {
	summary := jsonSummary{
		FromRevision: j.base.revision,
		ToRevision:   j.oldRevision,
		jsonCounts:   j.counts.toJSON(),
		Directories:  []jsonDirectory{},
	}
	for _, name := range j.directories.names() {
		summary.Directories = append(summary.Directories, jsonDirectory{name, j.directories.counts[name].toJSON()})
	}

	if !j.hasKeys {
		fmt.Fprint(j.out, `{"keys": [`)
	}
	encoded, _ := json.MarshalIndent(summary, "", "  ") // cannot fail for these types
	fmt.Fprintf(j.out, "\n], \"summary\": %s}\n", encoded)
}
