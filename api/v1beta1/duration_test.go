package v1beta1

import (
	"testing"
	"time"
)

func TestDurationInDaysAndWeeks(t *testing.T) {
	const day, fallback = 24 * time.Hour, time.Second
	for text, want := range map[Duration]time.Duration{
		"":      fallback,
		"1h30m": 90 * time.Minute,
		"30d":   30 * day,
		"9999w": 9999 * 7 * day,
	} {
		if got := text.Or(fallback); got != want {
			t.Errorf("%q = %v, want %v", text, got, want)
		}
	}
}
