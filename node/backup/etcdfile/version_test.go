package etcdfile

import (
	"bytes"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"raftsman.dev/node/store/kv"
)

// FuzzVersionCodec compares the codec for etcd's KeyValue message with package proto. The encodings must be the same
// byte for byte, because the KeysSum in stored manifests covers them.
func FuzzVersionCodec(f *testing.F) {
	for _, seed := range []string{
		"",
		"\x0a\x01k\x10\x02\x18\x05\x20\x03\x2a\x01v\x30\x07",
		"\x20\x01\x30\xfd\xff\xff\xff\xff\xff\xff\xff\xff\x01", // a negative lease
		"\x30\x07\x2a\x00\x20\x01\x0a\x01a\x0a\x01b",           // another order, an empty value, a repeated field
		"\x20\x01\x08\x01\x12\x01x",                            // known fields with other types
		"\x38\x01\x45\x00\x00\x00\x00\x4b\x4c\x20\x01",         // unknown fields, one of them a group
		"\x0a\x05k",                // truncated
		"\x00\x00",                 // field 0
		"\x80\x80\x80\x80\x10\x00", // a field number that is too large
		"\x0c",                     // the end of a group that has not begun
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, encoded []byte) {
		var want mvccpb.KeyValue
		wantErr := proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(encoded, &want)

		var got kv.KeyValue
		if ok := decodeMessage(encoded, &got); ok != (wantErr == nil) {
			t.Fatalf("decodeMessage = %v, but proto.Unmarshal returns %v", ok, wantErr)
		}
		if wantErr != nil {
			return
		}
		if !proto.Equal(ToMessage(got), &want) {
			t.Fatalf("decoded %v, want %v", ToMessage(got), &want)
		}

		if got.Version == 0 { // a deletion is stored as its key
			want = mvccpb.KeyValue{Key: got.Key}
		}
		wantValue, err := proto.Marshal(&want)
		must(t, err)
		if r := encodeVersion(new([]byte), got, 0); !bytes.Equal(r.value, wantValue) {
			t.Errorf("encoded %x, want %x", r.value, wantValue)
		}
	})
}
