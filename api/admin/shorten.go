package admin

import (
	"encoding/json"
	"slices"
	"strings"
)

// gap replaces the part of a message that Shorten removes.
const gap = " … "

// maxResultBytes is the size limit for a container's termination message. The kubelet truncates longer messages, which
// would make the JSON invalid.
const maxResultBytes = 4096

// Shorten limits message to most bytes, where most must be at least 16. It removes the middle, because a message begins
// with what happened and ends with the cause or the remedy.
func Shorten(message string, most int) string {
	if len(message) <= most {
		return message
	}

	half := (most - len(gap)) / 2
	return strings.ToValidUTF8(message[:half], "") + gap + strings.ToValidUTF8(message[len(message)-half:], "")
}

// Encode returns the result as JSON that fits into a termination message, shortening the longest texts as much as
// necessary. Any error comes from json.Marshal.
func (r JobResult) Encode() ([]byte, error) {
	const (
		shortest = 32
		step     = 64
	)

	// Lower the limit for each text step by step, until the whole result fits or the texts cannot become shorter.
	for most := maxResultBytes; ; most -= step {
		short := r.shortened(max(most, shortest))
		text, err := json.Marshal(short)
		if err != nil || len(text) <= maxResultBytes || most < shortest {
			return text, err
		}
	}
}

// shortened returns a copy of r in which each free-form text is limited to most bytes.
func (r JobResult) shortened(most int) JobResult {
	r.Error = Shorten(r.Error, most)
	r.Pruning = Shorten(r.Pruning, most)
	r.ArchiveProblem = Shorten(r.ArchiveProblem, most)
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
