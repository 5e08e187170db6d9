package admin

import "encoding/json"

// maxTerminationText limits the text in a Termination. Kubernetes keeps 4096 bytes of a termination message, and JSON
// takes up to six bytes for one byte of text.
const maxTerminationText = 640

// Termination is the termination message of a member's container. A member that exits during its start cannot answer on
// its admin port, so the operator reads the cause from the Pod's status.
type Termination struct {
	// DataRefused explains why the member cannot open its data directory.
	DataRefused string `json:"dataRefused"`
}

// Encode returns t as JSON that fits into a termination message.
func (t Termination) Encode() []byte {
	t.DataRefused = Shorten(t.DataRefused, maxTerminationText)
	text, _ := json.Marshal(t) // a string can always be encoded
	return text
}

// ParseTermination decodes a termination message. It returns the zero value for any other text, such as the end of the
// log, which Kubernetes uses as the message if the Pod template asks for that.
func ParseTermination(message string) Termination {
	var t Termination
	if json.Unmarshal([]byte(message), &t) != nil {
		return Termination{}
	}
	return t
}
