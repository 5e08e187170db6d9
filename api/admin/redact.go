package admin

import "regexp"

// Redacted is the placeholder for redacted text.
const Redacted = "REDACTED"

// Error messages contain keys in two forms: quoted, or as a hexadecimal store row. A truncated message may lack the
// closing quote.
var (
	quotedKey = regexp.MustCompile(`\b(keys?|row) "(\\.|[^"\\\n])*"?`)
	hexRow    = regexp.MustCompile(`\brow [0-9a-f]{6,}`)
)

// passwordHash matches User.PasswordHash in JSON, even if the text is truncated.
var passwordHash = regexp.MustCompile(`("passwordHash":")[^"]*`)

// RedactHashes removes the password hashes from a JSON-encoded AccessRequest.
func RedactHashes(request string) string {
	return passwordHash.ReplaceAllString(request, "${1}"+Redacted)
}

// RedactKeys removes keys from an error message, for readers who are not allowed to see them.
func RedactKeys(text string) string {
	text = quotedKey.ReplaceAllString(text, "$1 "+Redacted)
	return hexRow.ReplaceAllString(text, "row "+Redacted)
}
