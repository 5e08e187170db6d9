package model

import (
	"fmt"
	"testing"

	api "raftsman.dev/api/v1beta1"
)

func TestUsersMergesAccessEntries(t *testing.T) {
	got := fmt.Sprint(Users([]api.AccessEntry{
		{Namespace: "a", ServiceAccount: "shop", Prefixes: []string{"r", "rw"}, Permission: api.PermissionRead},
		{Namespace: "b", ServiceAccount: "shop", Prefixes: []string{"r"}, Permission: api.PermissionReadWrite},
		{Namespace: "a", ServiceAccount: "shop", Prefixes: []string{"rw", "w"}, Permission: api.PermissionWrite},
		{User: "shop", Prefixes: []string{"u"}},
	}))
	// Each permission is printed as {PREFIX READ WRITE}.
	want := "[{system:serviceaccount:a:shop  [{r true false} {rw true true} {w false true}]} " +
		"{system:serviceaccount:b:shop  [{r true true}]} {shop  [{u true true}]}]"
	if got != want {
		t.Errorf("Users = %s, want %s", got, want)
	}
}
