package errs

import (
	"errors"
	"fmt"
	"strings"
)

// Message returns the text of err for an operator. It leaves out the operations, which are internal names such as
// "drive.append". Logs keep them.
func Message(err error) string {
	text := err.Error()
	for e, ok := errors.AsType[*Error](err); ok; e, ok = errors.AsType[*Error](e.Err) {
		plain := *e
		plain.Op = ""
		if e.Kind == NoSuchBucket && e.Subject != "" && e.Detail == "" && e.Err == nil {
			plain.Subject, plain.Detail = "", fmt.Sprintf("bucket %q does not exist", e.Subject)
		}
		short := plain.Error()
		if e.Kind == Other && e.Subject == "" && e.Detail == "" && e.Err != nil { // it adds only an operation
			short = e.Err.Error()
		}
		text = strings.Replace(text, e.Error(), short, 1)
	}
	return text
}

// Clip limits how much of a client's input is repeated in an error.
func Clip(s string) string { return s[:min(len(s), 200)] }
