// Package textfile undoes what editors, shells and templates add to the files and Secrets that people write: byte order
// marks, UTF-16, CRLF, and spaces around a line. It does not read files.
//
// Do not use it for a secret in which every byte counts, such as a password that is being set or an HMAC key.
package textfile

import (
	"bytes"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// padding is what may surround a line. A byte order mark gets into the middle of a file when files are concatenated.
const padding = " \t\r\n\u00a0\ufeff"

// Clean returns the text of a file in UTF-8, without the padding around each line. The lines keep their numbers.
func Clean(file []byte) []byte {
	// Windows PowerShell redirects output to UTF-16. The decoder replaces invalid text, so it cannot fail.
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file)

	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		lines[i] = bytes.Trim(line, padding)
	}
	return bytes.Join(lines, []byte("\n"))
}

// Value returns the content of a file that holds a single value, such as a token.
func Value(file []byte) string { return string(bytes.TrimSpace(Clean(file))) }
