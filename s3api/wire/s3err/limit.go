package s3err

import "fmt"

// Exceeded returns the error for input beyond a limit. Its message is the default one of the code, followed by the
// limit, because most clients show nothing but the message. unit says what is counted, as in "bytes for a key".
func Exceeded(c Code, limit int64, unit string, fields ...Field) *Error {
	return New(c, "", fields...).WithLimit(limit, unit)
}

// WithLimit adds a limit to the message, as Exceeded does, and returns e.
func (e *Error) WithLimit(limit int64, unit string) *Error {
	e.advice = fmt.Sprintf("The limit is %d %s.", limit, unit)
	return e
}
