package raft

import (
	"errors"
	"math/rand/v2"
	"testing"
)

// TestDefaults checks that Default sets the documented defaults and keeps explicit values.
func TestDefaults(t *testing.T) {
	var got Config
	got.Default()

	want := Config{
		ElectionTicks:       10,
		HeartbeatTicks:      1,
		MaxAppendBytes:      1 << 20,
		MaxInflightMessages: 256,
		MaxInflightBytes:    16 << 20,
		MaxUncommittedBytes: 64 << 20,
		TailBytes:           32 << 20,
		CaughtUpLag:         64,
	}
	if got != want {
		t.Errorf("Default on a zero Config = %+v, want %+v", got, want)
	}

	given := Config{
		ElectionTicks:       7,
		HeartbeatTicks:      2,
		MaxAppendBytes:      4,
		MaxInflightMessages: 5,
		MaxInflightBytes:    6,
		MaxUncommittedBytes: 8,
		TailBytes:           9,
		CaughtUpLag:         11,
	}

	kept := given
	kept.Default()
	if kept != given {
		t.Errorf("Default on explicit values = %+v, want them unchanged: %+v", kept, given)
	}
}

// TestValidate sets each field to its smallest valid value, and to values below that.
func TestValidate(t *testing.T) {
	for name, c := range map[string]struct {
		change func(c *Config)
		bad    bool
	}{
		"defaults":                  {func(*Config) {}, false},
		"no ID":                     {func(c *Config) { c.ID = 0 }, true},
		"no incarnation":            {func(c *Config) { c.Incarnation = 0 }, true},
		"no random source":          {func(c *Config) { c.Rand = nil }, true},
		"HeartbeatTicks 1":          {func(c *Config) { c.HeartbeatTicks = 1 }, false},
		"HeartbeatTicks -1":         {func(c *Config) { c.HeartbeatTicks = -1 }, true},
		"election above heartbeat":  {func(c *Config) { c.ElectionTicks, c.HeartbeatTicks = 5, 4 }, false},
		"election equals heartbeat": {func(c *Config) { c.ElectionTicks, c.HeartbeatTicks = 5, 5 }, true},
		"election below heartbeat":  {func(c *Config) { c.ElectionTicks, c.HeartbeatTicks = 5, 6 }, true},
		"MaxAppendBytes 1":          {func(c *Config) { c.MaxAppendBytes = 1 }, false},
		"MaxAppendBytes -1":         {func(c *Config) { c.MaxAppendBytes = -1 }, true},
		"MaxInflightMessages 1":     {func(c *Config) { c.MaxInflightMessages = 1 }, false},
		"MaxInflightMessages -1":    {func(c *Config) { c.MaxInflightMessages = -1 }, true},
		"MaxInflightBytes 1":        {func(c *Config) { c.MaxInflightBytes = 1 }, false},
		"MaxInflightBytes -1":       {func(c *Config) { c.MaxInflightBytes = -1 }, true},
		"MaxUncommittedBytes 1":     {func(c *Config) { c.MaxUncommittedBytes = 1 }, false},
		"MaxUncommittedBytes -1":    {func(c *Config) { c.MaxUncommittedBytes = -1 }, true},
		"TailBytes 1":               {func(c *Config) { c.TailBytes = 1 }, false},
		"TailBytes -1":              {func(c *Config) { c.TailBytes = -1 }, true},
	} {
		cfg := Config{ID: 1, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))}
		cfg.Default()
		c.change(&cfg)
		if _, err := New(cfg, Restored{}); (err != nil) != c.bad {
			t.Errorf("%s: New: error = %v, want error: %v", name, err, c.bad)
		}
		if err := cfg.Validate(); (err != nil) != c.bad {
			t.Errorf("%s: Validate: error = %v, want error: %v", name, err, c.bad)
		}
	}
	// New replaces zero limits with their defaults, but Validate by itself must reject them.
	for name, setToZero := range map[string]func(*Config){
		"MaxAppendBytes":      func(c *Config) { c.MaxAppendBytes = 0 },
		"MaxInflightMessages": func(c *Config) { c.MaxInflightMessages = 0 },
		"MaxInflightBytes":    func(c *Config) { c.MaxInflightBytes = 0 },
		"MaxUncommittedBytes": func(c *Config) { c.MaxUncommittedBytes = 0 },
		"TailBytes":           func(c *Config) { c.TailBytes = 0 },
	} {
		cfg := Config{ID: 1, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))}
		cfg.Default()
		setToZero(&cfg)
		if cfg.Validate() == nil {
			t.Errorf("Validate with %s = 0 succeeded, want an error", name)
		}
	}
}

// TestRestoredMustFitTogether checks that New rejects an inconsistent restored state. The log starts after index 10
// (term 3), and entries holds 11 (term 3) and 12 (term 4).
func TestRestoredMustFitTogether(t *testing.T) {
	start := LogStart{Position: Position{10, 3}, Config: 1, Membership: voters(3)}
	entries := commands(10, 3, 4)
	for name, c := range map[string]struct {
		r   Restored
		bad bool
	}{
		"applied at the log start": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: entries, Applied: 10},
			false,
		},
		"applied at the end": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: entries, Applied: 12},
			false,
		},
		"applied past the end": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: entries, Applied: 13},
			true,
		},
		"hard state of an earlier term": {
			Restored{LogStart: start, Hard: HardState{Term: 3}, Entries: entries, Applied: 10},
			true,
		},
		"hard state older than the log start": {Restored{LogStart: start, Hard: HardState{Term: 2}, Applied: 10}, true},
		"gap after the log start": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: entries[1:], Applied: 10},
			true,
		},
		"duplicate entry": {
			Restored{
				LogStart: start,
				Hard:     HardState{Term: 4},
				Entries:  append(commands(10, 3), commands(10, 3)...),
				Applied:  10,
			},
			true,
		},
		"decreasing term": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: commands(10, 4, 3), Applied: 10},
			true,
		},
		"term below the log start's term": {
			Restored{LogStart: start, Hard: HardState{Term: 4}, Entries: commands(10, 2), Applied: 10},
			true,
		},
		"undecodable membership": {
			Restored{
				LogStart: start,
				Hard:     HardState{Term: 4},
				Entries:  []Entry{sealed(11, 3, EntryMembership, []byte("x"))},
				Applied:  10,
			},
			true,
		},
	} {
		core, err := New(Config{ID: 1, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))}, c.r)
		switch {
		case !c.bad && err != nil:
			t.Errorf("%s: New: error = %v, want nil", name, err)
		case c.bad && !errors.Is(err, ErrMalformed):
			t.Errorf("%s: New: error = %v, want ErrMalformed", name, err)
		case c.bad && core != nil:
			t.Errorf("%s: New returned a core together with an error", name)
		}
	}
}

// TestRestoredCommitIndexIsClamped checks that a member starts with the stored commit index, limited to the range
// between its applied index and the end of its log, which is index 3 in all cases.
func TestRestoredCommitIndexIsClamped(t *testing.T) {
	for _, c := range []struct{ commit, applied, want Index }{
		{commit: 0, applied: 0, want: 0},
		{commit: 2, applied: 1, want: 2},
		{commit: 9, applied: 1, want: 3},
		{commit: 1, applied: 3, want: 3},
		{commit: 3, applied: 3, want: 3},
	} {
		entries := append([]Entry{sealed(1, 1, EntryMembership, voters(3).AppendTo(nil))}, commands(1, 1, 1)...)
		h := harnessOf(t, Config{ID: 1}, Restored{
			Hard:    HardState{Term: 1, Commit: c.commit},
			Entries: entries,
			Applied: c.applied,
		})
		if h.commit != c.want || h.BasicStatus().Commit != c.want {
			t.Errorf("stored commit %d, applied %d: commit index = %d, want %d", c.commit, c.applied, h.commit, c.want)
		}
		if n := Index(len(h.applied)); n != c.want-c.applied {
			t.Errorf("stored commit %d, applied %d: applied %d entries at startup, want %d",
				c.commit, c.applied, n, c.want-c.applied)
		}
	}
}
