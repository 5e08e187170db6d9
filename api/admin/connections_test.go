package admin

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

func TestConnectionsAreBounded(t *testing.T) {
	var list Connections
	for i := range 7 {
		list.Add(ConnectionGroup{User: "app", Count: 1, Addresses: []string{fmt.Sprint(9 - i)}})
	}
	app := list.Groups[0]
	if app.Count != 7 || !slices.Equal(app.Addresses, []string{"3", "4", "5", "6", "7"}) || !app.HasMoreAddresses {
		t.Errorf("group = %+v, want 7 connections, the first five addresses, and a note of the others", app)
	}
	if len(list.Groups) != 1 || list.IsTruncated {
		t.Errorf("list = %+v, want one group and no truncation", list)
	}

	for i := range 2000 {
		list.Add(ConnectionGroup{Chain: fmt.Appendf(nil, "%1000d", i), Count: 1})
	}
	encoded, err := json.Marshal(list)
	if err != nil || len(encoded) > 1<<20 || !list.IsTruncated {
		t.Errorf("the list has %d bytes (%v), and IsTruncated is %t, want at most 1 MiB and true",
			len(encoded), err, list.IsTruncated)
	}

	list.Add(ConnectionGroup{User: "app", Count: 1})
	if got := list.Groups[0].Count; got != 8 {
		t.Errorf("Count in a full list = %d, want 8", got)
	}
}
