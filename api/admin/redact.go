package admin

import "regexp"

// Redacted takes the place of a text that is withheld.
const Redacted = "REDACTED"

// The ways in which errors name keys: quoted, or as a row of the store. A message that was cut may lack the closing
// quote.
var (
	quotedKey = regexp.MustCompile(`\b(keys?|row) "(\\.|[^"\\\n])*"?`)
	hexRow    = regexp.MustCompile(`\brow [0-9a-f]{6,}`)
)

// passwordHash matches User.PasswordHash in JSON, also if the text was cut.
var passwordHash = regexp.MustCompile(`("passwordHash":")[^"]*`)

// RedactHashes removes the hashes of passwords from an encoded AccessRequest.
func RedactHashes(request string) string {
	return passwordHash.ReplaceAllString(request, "${1}"+Redacted)
}

// RedactKeys removes the keys from the text of an error, for readers who may not see them.
func RedactKeys(text string) string {
	text = quotedKey.ReplaceAllString(text, "$1 "+Redacted)
	return hexRow.ReplaceAllString(text, "row "+Redacted)
}
