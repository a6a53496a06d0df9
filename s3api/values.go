package s3api

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"cairn/s3api/wire/s3err"
	"cairn/storage"
	"cairn/storage/base/errs"
)

// All values in requests are text. Each kind of value is read by one function here, for all operations. So an invalid
// value gets the same response everywhere: S3's InvalidArgument, which names the argument.

// badValue rejects the value of a parameter, a header or an element. The response repeats the value without the
// characters that XML cannot contain, because clients must be able to read the error code.
func badValue(name, value, message string) error {
	value = strings.Map(func(r rune) rune {
		if r < ' ' {
			return utf8.RuneError
		}
		return r
	}, errs.Clip(value))
	return s3err.New(s3err.InvalidArgument, message, s3err.Field{Name: "ArgumentName", Value: name}, s3err.Field{Name: "ArgumentValue", Value: value})
}

// because adds a reason to a rejection.
func because(r errs.Reason, err error) error { return s3err.From(err).Because(r) }

// badChecksumHeader rejects the value of an x-amz-checksum- header. name can end with " trailing".
func badChecksumHeader(name string) *s3err.Error {
	return s3err.New(s3err.InvalidRequest, "Value for "+name+" header is invalid.").Because(errs.BadChecksumHeader)
}

// explained adds cairn's explanation to a rejection in AWS's words.
func explained(err error, detail string) error {
	e := *s3err.From(err)
	e.Detail = detail
	return &e
}

// parseLimit reads the maximum size of a response, or the number after which it begins. An empty value means dflt.
// Values above high count as high.
func parseLimit(name, value string, dflt, high int) (int, error) {
	if value == "" {
		return dflt, nil
	}
	n, err := strconv.ParseInt(value, 10, 32)
	switch {
	case err != nil:
		return 0, badValue(name, value, "Provided "+name+" not an integer or within integer range")
	case n < 0:
		if name == "max-keys" {
			name = "maxKeys" // AWS uses this spelling only here
		}
		return 0, badValue(name, value, "Argument "+name+" must be an integer between 0 and "+strconv.Itoa(math.MaxInt32))
	}
	return min(int(n), high), nil
}

// limit reads a query parameter in the same way.
func (q *request) limit(name string, dflt, high int) (int, error) {
	v, _ := q.param(name)
	return parseLimit(name, v, dflt, high)
}

// between reads a number from low to high. what is its name in messages.
func between(name, value, what string, low, high int) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil || n < low || n > high {
		return 0, badValue(name, value, what+" must be an integer between "+strconv.Itoa(low)+" and "+strconv.Itoa(high)+", inclusive")
	}
	return n, nil
}

// partNumber reads the number of a part.
func partNumber(value string) (int, error) {
	return between("partNumber", value, "Part number", 1, storage.PartNumberMax)
}

// byteCount reads a number of bytes.
func byteCount(value string) (n int64, ok bool) {
	n, err := strconv.ParseInt(value, 10, 64)
	return n, err == nil && n >= 0
}

// flag reads true or false, in upper or lower case. An empty value is false.
func flag(name, value string) (bool, error) {
	switch {
	case strings.EqualFold(value, "true"):
		return true, nil
	case value == "", strings.EqualFold(value, "false"):
		return false, nil
	}
	return false, badValue(name, value, "The value of "+name+" must be true or false.")
}

// oneOf checks that a value is one of a few, or absent.
func oneOf(name, value, message string, values ...string) error {
	if value == "" || slices.Contains(values, value) {
		return nil
	}
	return badValue(name, value, message)
}
