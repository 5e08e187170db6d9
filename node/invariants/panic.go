package invariants

import (
	"fmt"
	"os"
	"runtime/debug"
)

// ExitOnPanic ends the process as an unrecovered panic does, in every build. Defer it where a library would recover:
// the member would go on with a half-changed state, or a lock that stays held. A panic with the value except continues.
func ExitOnPanic(except any) {
	switch value := recover(); value {
	case nil:
	case except:
		panic(value)
	default:
		fmt.Fprintf(os.Stderr, "panic: %v\n\n%s", value, debug.Stack()) // it still has the frames that panicked
		os.Exit(2)
	}
}
