package main

import (
	"fmt"
	"math"
	"strings"
)

// bar is the limit for the ratio of a figure, Raftsman's divided by etcd's: a minimum or a maximum. The zero value
// is no limit.
type bar struct {
	least, most float64
	// own is set if the limit applies to Raftsman's figure itself.
	own bool
}

func atLeast(ratio float64) bar { return bar{least: ratio} }

func atMost(ratio float64) bar { return bar{most: ratio} }

func ownAtLeast(value float64) bar { return bar{least: value, own: true} }

func ownAtMost(value float64) bar { return bar{most: value, own: true} }

func (b bar) asks() bool { return b != bar{} }

// met reports whether the ratio is within the limit. NaN is not.
func (b bar) met(ratio float64) bool {
	if b.least > 0 {
		return ratio >= b.least
	}
	return !b.asks() || ratio <= b.most
}

// verdict returns the limit as text, followed by "met", "MISSED", or "?" if the ratio is unknown.
func (b bar) verdict(ratio float64) string {
	if !b.asks() {
		return ""
	}

	asked := fmt.Sprintf(">= %.2f", b.least)
	if b.least == 0 {
		asked = fmt.Sprintf("<= %.2f", b.most)
	}

	switch {
	case math.IsNaN(ratio):
		return asked + " ?"
	case b.met(ratio):
		return asked + " met"
	}

	return asked + " MISSED"
}

// verdicts counts the bars that are met, and lists those that are missed or were not measured.
func verdicts(table []line) string {
	met := 0
	var missed, unknown []string
	for _, l := range table {
		name := l.Workload + ": " + l.Quantity
		ratio := l.judged()
		switch {
		case !l.bar.asks():
		case math.IsNaN(ratio):
			unknown = append(unknown, name)
		case l.bar.met(ratio):
			met++
		default:
			missed = append(missed,
				fmt.Sprintf("%s (%.2f, bar %s)", name, ratio, strings.TrimSuffix(l.bar.verdict(ratio), " MISSED")))
		}
	}

	text := fmt.Sprintf("bars met: %d; missed: %d", met, len(missed))
	for _, m := range missed {
		text += "\n  missed: " + m
	}

	if len(unknown) > 0 {
		text += "\n  NOT MEASURED: " + strings.Join(unknown, ", ")
	}
	return text
}
