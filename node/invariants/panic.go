package invariants

import (
	"fmt"
	"os"
	"runtime/debug"
)

// ExitOnPanic terminates the process on a panic, as if the panic had not been recovered. Defer it in code that is
// called by a library which recovers from panics. Otherwise the member would continue with half-updated state, or with
// a lock that is never released. A panic with the value except is passed on to the library. ExitOnPanic works in every
// build.
func ExitOnPanic(except any) {
	switch value := recover(); value {
	case nil:
	case except:
		panic(value)
	default:
		fmt.Fprintf(os.Stderr, "panic: %v\n\n%s", value, debug.Stack()) // the stack still contains the panicking frames
		os.Exit(2)
	}
}
