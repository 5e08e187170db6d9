package outcome

import "strings"

// oneLine is an error whose text is a single line, even if it joins several errors.
type oneLine struct{ error }

func (e oneLine) Error() string { return strings.ReplaceAll(e.error.Error(), "\n", "; ") }

func (e oneLine) Unwrap() error { return e.error }

// OneLine wraps err so that its message is a single line, for logs and the terminal. It returns nil if err is nil.
func OneLine(err error) error {
	if err == nil {
		return nil
	}
	return oneLine{err}
}
