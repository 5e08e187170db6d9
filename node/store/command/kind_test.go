package command

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"raftsman.dev/node/store/auth"
	"raftsman.dev/node/version"
)

// samples returns a valid command of each kind, by the name of its field.
func samples() map[string]Command {
	return map[string]Command{
		"Txn":        {Txn: sample().Txn},
		"Open":       {Open: true},
		"Compact":    {Compact: &Compaction{Revision: 3}},
		"Grant":      {Grant: &Lease{ID: 1, TTL: 60}},
		"Revoke":     {Revoke: &Revocation{Leases: []int64{1}}},
		"Checkpoint": {Checkpoint: &Checkpoint{Term: 2, Leases: []Lease{{ID: 1, RemainingTTL: 30}}}},
		"Auth":       {Auth: &auth.Change{Op: auth.AddRole, Role: "r"}},
		"Alarm":      {Alarm: &AlarmChange{Alarm: Alarm{Type: AlarmNoSpace}, Active: true}},
		"Versions":   {Versions: &VersionChange{Raise: true}},
		"Role":       {Role: &RoleRequest{Promote: true}},
		"Replay":     {Replay: &Replay{After: 1, Step: EncodeStep(Doubt{})}},
	}
}

// A field without a kind would be proposed as an empty transaction, which succeeds and does nothing.
func TestEveryFieldHasAKind(t *testing.T) {
	header := []string{"Version", "ID", "Floor", "Caller", "Limits", "Time"}
	var found []Kind
	for field := range reflect.TypeFor[Command]().Fields() {
		if slices.Contains(header, field.Name) {
			continue
		}
		c, ok := samples()[field.Name]
		if !ok {
			t.Fatalf("Command.%s has no sample: add one, and give the field a Kind", field.Name)
		}

		kind := c.Kind()
		if !kind.existsAt(version.Highest) || kind.String() != field.Name {
			t.Fatalf("a command with the field %s has kind %d: add it to kinds and to kindBits", field.Name, kind)
		}
		found = append(found, kind)

		c.Version = version.Highest
		if err := c.Check(); err != nil {
			t.Errorf("%v: Check error = %v, want nil", kind, err)
		}
		if got, err := Decode(c.AppendTo(nil)); err != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%v: Decode = %+v, %v; want %+v", kind, got, err, c)
		}
	}

	slices.Sort(found)
	if all := slices.Collect(Kinds()); !slices.Equal(found, all) {
		t.Errorf("the fields of Command have the kinds %v, but the table has %v", found, all)
	}
}

func TestCommandHasOneKind(t *testing.T) {
	for name, c := range samples() {
		if name == "Txn" || name == "Open" {
			continue
		}
		c.Version = version.Highest
		c.Open = true
		if err := c.Check(); !errors.Is(err, ErrMalformed) {
			t.Errorf("Check of Open together with %s: error = %v, want ErrMalformed", name, err)
		}
	}
}

// Check and Decode accept a kind from the same cluster version on.
func TestKindsOfAVersion(t *testing.T) {
	for name, c := range samples() {
		for c.Version = version.First; c.Version <= version.Highest; c.Version++ {
			want := c.Version >= version.Standbys || (name != "Role" && name != "Replay")
			if err := c.Check(); (err == nil) != want {
				t.Errorf("%s at version %v: Check error = %v, want valid: %v", name, c.Version, err, want)
			}
			if _, err := Decode(c.AppendTo(nil)); (err == nil) != want {
				t.Errorf("%s at version %v: Decode error = %v, want valid: %v", name, c.Version, err, want)
			}
		}
	}
}

func TestUnknownKindIsMalformed(t *testing.T) {
	// The encoding of Open ends with its kind.
	b := (&Command{Version: version.Highest, Open: true}).AppendTo(nil)
	for kind := len(kinds); kind < flagTime; kind++ {
		b[len(b)-1] = byte(kind)
		if _, err := Decode(b); !errors.Is(err, ErrMalformed) {
			t.Errorf("Decode of kind %d: error = %v, want ErrMalformed", kind, err)
		}
	}
}
