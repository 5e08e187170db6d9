package admin

import (
	"encoding/json"
	"slices"
	"strings"
)

// gap stands for the part of a message that Shorten has left out.
const gap = " … "

// maxResultBytes is the size of a termination message. The kubelet cuts a longer one, which is then no JSON.
const maxResultBytes = 4096

// Shorten returns a message with at most a number of bytes, which must be at least 16. It leaves out the middle: a
// message begins with what has happened, and ends with the cause or with what to do.
func Shorten(message string, most int) string {
	if len(message) <= most {
		return message
	}

	half := (most - len(gap)) / 2
	return strings.ToValidUTF8(message[:half], "") + gap + strings.ToValidUTF8(message[len(message)-half:], "")
}

// Encode returns the result as JSON that fits into a termination message. It shortens the longest sentences as far as
// that needs. The error comes from json.Marshal.
func (r JobResult) Encode() ([]byte, error) {
	const (
		shortest = 32
		step     = 64
	)

	for most := maxResultBytes; ; most -= step {
		short := r.shortened(max(most, shortest))
		text, err := json.Marshal(short)
		if err != nil || len(text) <= maxResultBytes || most < shortest {
			return text, err
		}
	}
}

func (r JobResult) shortened(most int) JobResult {
	r.Error = Shorten(r.Error, most)
	r.Pruning = Shorten(r.Pruning, most)
	r.Salvage = Shorten(r.Salvage, most)
	r.Warnings = slices.Clone(r.Warnings)
	r.Unused = slices.Clone(r.Unused)

	for _, sentences := range [][]string{r.Warnings, r.Unused} {
		for i, s := range sentences {
			sentences[i] = Shorten(s, most)
		}
	}
	return r
}
