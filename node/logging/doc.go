// Package logging adds warnings to logr, which has only information and errors, and logs faults that last.
//
// A member uses the levels as follows. An error needs a person. A warning is a fault that may end by itself, or a
// setting that is probably unintended. Everything else is information.
package logging
