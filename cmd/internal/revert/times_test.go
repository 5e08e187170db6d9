package revert

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"raftsman.dev/api/times"
)

// fixedTimes is a connection that answers every request with the same response.
type fixedTimes struct {
	grpc.ClientConnInterface
	response times.Response
}

func (c fixedTimes) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) (err error) {
	reply.(*wrapperspb.BytesValue).Value, err = json.Marshal(c.response)
	return err
}

func TestAmbiguousTimeIsRejected(t *testing.T) {
	s := &store{conn: fixedTimes{response: times.Response{
		Boundary: times.Boundary{Last: 7, OutOfOrder: 12},
		Times:    []int64{60, 3600, 120},
	}}}

	_, err := s.chooseRevision(t.Context(), time.Unix(600, 0), &printer{Writer: io.Discard}, hints{})
	for _, want := range []string{"revision 8 is dated 1970-01-01T01:00:00Z", "12 is dated 1970-01-01T00:02:00Z"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want it to contain %q", err, want)
		}
	}
}
