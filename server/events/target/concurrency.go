package target

import (
	"fmt"
	"strconv"
)

// The setting that limits the concurrent calls of Send.
const (
	ConcurrencySetting = "concurrency"
	DefaultConcurrency = 32 // of a RequestTarget
	ConcurrencyMax     = 256
)

// RequestTarget is an optional interface of a Target whose Send waits for the response to one small request before it
// sends the next. Such a target needs concurrent calls to be fast. Others pipeline the messages of one call.
type RequestTarget interface {
	// RequestSize returns the maximum number of messages in a request.
	RequestSize() int
}

// ParseConcurrency returns the value of ConcurrencySetting, or 0 if text is empty or invalid.
func ParseConcurrency(text string) (int, error) {
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > ConcurrencyMax {
		return 0, fmt.Errorf("concurrency is %.40q: give a whole number from 1 to %d", text, ConcurrencyMax)
	}
	return n, nil
}
