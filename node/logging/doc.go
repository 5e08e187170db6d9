// Package logging extends logr, which has only info and error levels, with warnings, rate limits, and logging of
// persistent faults.
//
// A member uses the levels as follows. An error requires human action. A warning is a fault that may resolve itself, or
// a setting that is probably unintended. Everything else is logged as info.
package logging
