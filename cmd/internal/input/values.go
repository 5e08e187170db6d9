package input

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/pflag"
)

// Typed returns a flag value that stores the result of parse in target. The help shows kind as the flag's type, and
// what format returns as its default, unless that is "" or "0".
func Typed[T any](target *T, kind string, parse func(string) (T, error), format func(T) string) pflag.Value {
	return typed[T]{target, kind, parse, format}
}

type typed[T any] struct {
	target *T
	kind   string
	parse  func(string) (T, error)
	format func(T) string
}

func (v typed[T]) Set(text string) (err error) {
	*v.target, err = v.parse(text)
	return err
}

func (v typed[T]) String() string { return v.format(*v.target) }

func (v typed[T]) Type() string { return v.kind }

// Duration returns the value of a flag that takes a duration, as for ParseDuration. It sets target to the default.
func Duration(target *time.Duration, initial time.Duration) pflag.Value {
	*target = initial
	return Typed(target, "duration", ParseDuration, func(d time.Duration) string {
		if d == 0 {
			return "0"
		}
		return d.String()
	})
}

// Time returns the value of a flag that takes a time, as for ParseTime.
func Time(target *time.Time) pflag.Value {
	return Typed(target, "time", ParseTime, func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return t.Format(time.RFC3339Nano)
	})
}

// Bytes returns the value of a flag that takes a number of bytes, or a size such as 500MB or 1.5GiB.
func Bytes[N int | int64](target *N) pflag.Value {
	return Typed(target, fmt.Sprintf("%T", *target), parseBytes[N], func(n N) string { return fmt.Sprint(n) })
}

func parseBytes[N int | int64](text string) (N, error) {
	if number, err := strconv.ParseInt(text, 0, 64); err == nil {
		return N(number), nil
	}

	// The library would read 1,5G as 15 GB, and 1.5 as 1 byte.
	isAmbiguous := strings.Contains(text, ",") || strings.Trim(text, "0123456789.") == ""
	size, err := humanize.ParseBytes(text)
	if err != nil || isAmbiguous || N(size) < 0 {
		return 0, errors.New("specify a number of bytes, or a size such as 500MB or 1.5GiB")
	}
	return N(size), nil
}
