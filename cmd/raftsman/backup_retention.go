package main

import (
	"fmt"
	"strings"
	"time"

	"raftsman.dev/cmd/internal/input"
)

// This file checks the flags of `raftsman backup create` that users mistake for something else: the unit of
// --keep-for, and the value of --schedule.

// keepForFlag is the value of --keep-for. Unlike a plain duration, it remembers its units.
type keepForFlag struct {
	text   string
	period time.Duration
}

// Set implements pflag.Value.
func (f *keepForFlag) Set(text string) (err error) {
	f.text = text
	f.period, err = input.ParseDuration(text)
	return err
}

// String implements pflag.Value.
func (f *keepForFlag) String() string {
	if f.period == 0 {
		return "0" // pflag shows any other text as a default in the help
	}
	return f.period.String()
}

// Type implements pflag.Value.
func (*keepForFlag) Type() string { return "duration" }

// ambiguity explains why the value must not be used for pruning, or returns "". The unit m means minutes, but other
// backup tools use it for months. After a larger unit, as in 1h30m, the meaning is clear.
func (f *keepForFlag) ambiguity() string {
	mayMeanMonths := strings.HasPrefix(strings.TrimLeft(f.text, "+.0123456789"), "m")
	if f.period == 0 || !mayMeanMonths {
		return ""
	}
	return fmt.Sprintf("nothing was deleted, because --keep-for %s could mean minutes or months: "+
		"write days or weeks, such as 30d or 4w, or put hours first, such as 0h30m", f.text)
}

// cronFields is the number of fields in a cron expression.
const cronFields = 5

// checkScheduleName returns an error if the name looks like the time specification of cron or of a systemd timer.
func checkScheduleName(name string) error {
	isTimeSpecification := strings.Contains(name, "*") ||
		strings.HasPrefix(name, "@") ||
		len(strings.Fields(name)) >= cronFields
	if !isTimeSpecification {
		return nil
	}
	return fmt.Errorf("--schedule is %q, but it takes a name such as daily, and does not repeat the backup: "+
		"run this command from cron or a systemd timer, or create a RaftBackupSchedule", name)
}
