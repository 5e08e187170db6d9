// Package textforms lets tests write a text file in the forms in which editors, shells and templates save it. Every
// reader of such a file must get the same result from all of them.
package textforms

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

const byteOrderMark = "\ufeff"

// Encodings returns the forms that keep the indentation of the text, by name. They suit YAML too.
func Encodings(clean []byte) map[string][]byte {
	text := strings.TrimSuffix(string(clean), "\n") + "\n"
	windows := byteOrderMark + strings.ReplaceAll(text, "\n", "\r\n")

	return map[string][]byte{
		"clean":                    clean,
		"final newline":            []byte(text),
		"no final newline":         []byte(strings.TrimSuffix(text, "\n")),
		"byte order mark":          []byte(byteOrderMark + text),
		"CRLF":                     []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"byte order mark and CRLF": []byte(windows),
		"UTF-16LE":                 inUTF16(windows, binary.LittleEndian),
		"UTF-16BE":                 inUTF16(windows, binary.BigEndian),
		"trailing spaces":          []byte(strings.ReplaceAll(text, "\n", "  \n")),
		"surrounding empty lines":  []byte("\n \n" + text + " \n\n"),
		"indented":                 []byte("  " + strings.ReplaceAll(text, "\n", "\n  ")),
	}
}

// All returns Encodings, and the forms that change the beginning of single lines.
func All(clean []byte) map[string][]byte {
	text := string(clean)

	forms := Encodings(clean)
	forms["leading space"] = []byte(" " + text)
	forms["tabs"] = []byte("\t" + strings.ReplaceAll(text, "\n", "\t\n\t"))
	forms["concatenated byte order marks"] = []byte(strings.ReplaceAll(text, "\n", "\n"+byteOrderMark))
	return forms
}

func inUTF16(text string, order binary.AppendByteOrder) (file []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		file = order.AppendUint16(file, unit)
	}
	return file
}
