package kv

import "errors"

// The response to a command can take far more memory than its log entry: 60 ranges over all data fit into one kilobyte.
// Only the member whose client waits creates the response. Its maximum size is reserved before the command is proposed,
// so a request for too much data is rejected before it changes anything. The data may grow before the command is
// applied. If the response then exceeds the reservation, it is omitted, and the result says so: the command is
// committed and all members apply it.

// errAnswerTooLarge stops the reads of a command whose response exceeds its limit.
var errAnswerTooLarge = errors.New("answer too large")

// charge adds to the size of the response. It returns errAnswerTooLarge if there will be no response.
func (e *txnExecution) charge(bytes int) error {
	e.txnAnswerBytes += bytes
	e.answerBytes += bytes
	if e.maxAnswerBytes > 0 && e.txnAnswerBytes > e.maxAnswerBytes {
		e.noAnswer = true
	}
	if e.noAnswer {
		return errAnswerTooLarge
	}
	return nil
}

// read reads a range. It sees the transaction's own writes, unless the range names a revision.
func (e *txnExecution) read(r *RangeRequest) (*RangeResult, error) {
	if e.noAnswer {
		return nil, nil
	}
	res, err := readRange(e.batch, r, e.charge)
	if errors.Is(err, errAnswerTooLarge) {
		return nil, nil
	}
	return res, e.answerError(err)
}
