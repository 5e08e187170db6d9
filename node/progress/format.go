package progress

import (
	"fmt"
	"math"
	"time"
)

const (
	unitBytes = "bytes"
	// maxRemaining is the longest remaining time that is shown. A longer estimate only means that the step has stalled.
	maxRemaining = 100 * time.Hour
)

// describeProgress returns a text such as "25% 1.0 MiB of 4.0 MiB, 204.8 KiB/s, 15s left". The rate is the average
// since the step began.
func (m *Meter) describeProgress() string {
	done := m.done.Load()
	rate := float64(done) / time.Since(m.began).Seconds()
	if m.total <= 0 || done > m.total {
		return m.amount(done) + ", " + m.speed(rate)
	}

	doneText := fmt.Sprint(done)
	if m.unit == unitBytes {
		doneText = FormatBytes(done)
	}
	text := fmt.Sprintf("%d%% %s of %s, %s", 100*done/m.total, doneText, m.amount(m.total), m.speed(rate))

	seconds := math.Ceil(float64(m.total-done) / rate)
	if rate <= 0 || seconds > maxRemaining.Seconds() {
		return text
	}
	return fmt.Sprintf("%s, %v left", text, time.Duration(seconds)*time.Second)
}

// describeResult returns a text such as "4.0 MiB in 20s, 204.8 KiB/s".
func (m *Meter) describeResult() string {
	done := m.done.Load()
	elapsed := time.Since(m.began)
	text := fmt.Sprintf("%s in %v", m.amount(done), elapsed.Round(100*time.Millisecond))
	if elapsed < time.Second { // too short for a meaningful rate
		return text
	}
	return text + ", " + m.speed(float64(done)/elapsed.Seconds())
}

func (m *Meter) amount(n int64) string {
	if m.unit == unitBytes {
		return FormatBytes(n)
	}
	return fmt.Sprintf("%d %s", n, m.unit)
}

func (m *Meter) speed(rate float64) string {
	switch {
	case m.unit == unitBytes:
		return FormatBytes(int64(rate)) + "/s"
	case rate < 10:
		return fmt.Sprintf("%.1f/s", rate)
	}
	return fmt.Sprintf("%.0f/s", rate)
}

// FormatBytes formats a size, such as "512 B" or "1.5 GiB".
func FormatBytes(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}

	const units = "KMGTPE"
	value, unit := float64(n)/1024, 0
	for value >= 1024 {
		value /= 1024
		unit++
	}
	return fmt.Sprintf("%.1f %ciB", value, units[unit])
}
