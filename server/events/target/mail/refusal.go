package mail

import (
	"errors"
	"net/textproto"
	"strings"

	"cairn/server/events/target"
)

// isServerResponse reports whether the error is a response from the server after which the connection is still usable.
func isServerResponse(err error) bool {
	response, ok := errors.AsType[*textproto.Error](err)
	return ok && response.Code != 421 // with 421, the server ends the connection
}

// contentError is a permanent rejection (5xx) of the text of a mail. The server had accepted the sender and a
// recipient.
type contentError struct {
	tooLarge bool
	full     bool // the problem is a full mailbox, not the mail
	err      error
}

func (e *contentError) Error() string { return e.err.Error() }

// asContentError returns err as a contentError if the server has permanently rejected the text. The code 552 alone is
// ambiguous: it means either that the mail is too large or that the mailbox is full. The enhanced code (RFC 3463),
// which not every server sends, distinguishes the two.
func asContentError(err error) error {
	response, ok := errors.AsType[*textproto.Error](err)
	if !ok || response.Code < 500 {
		return err
	}
	code, _, _ := strings.Cut(response.Msg, " ")
	return &contentError{tooLarge: code == "5.3.4" || code == "5.2.3", full: code == "5.2.2" || code == "5.3.1", err: err}
}

// forSingleMessage returns the error for a mail with a single message.
func (e *contentError) forSingleMessage() error {
	switch {
	case e.tooLarge:
		return &target.Rejected{Err: e.err}
	case e.full:
		return e.err
	}
	return &target.AmbiguousError{Err: e.err}
}
