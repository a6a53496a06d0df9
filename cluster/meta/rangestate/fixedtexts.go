package rangestate

import (
	"encoding/base64"
	"errors"
	"strings"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

// movedPrefix is the start of the detail in a reader's WrongRange error. A RangeResult in base64 follows. It is in the
// detail because that is transmitted with an error from node to node. Other releases send it and look for it, so it
// never changes.
const movedPrefix = "the key lies in another range: "

// Elsewhere returns the ranges in a reader's WrongRange error: first the range that was queried, without its start,
// then the child, without its end. It returns nil for other errors.
func Elsewhere(err error) []*metapb.SysGroup {
	var e *errs.Error
	for errors.As(err, &e) {
		// The detail may have been extended on the way.
		if _, b64, ok := strings.Cut(e.Detail, movedPrefix); ok && e.Kind == errs.WrongRange {
			if i := strings.IndexFunc(b64, notBase64); i >= 0 {
				b64 = b64[:i]
			}
			var res metapb.RangeResult
			if b, derr := base64.RawStdEncoding.DecodeString(b64); derr == nil && res.UnmarshalVT(b) == nil {
				return res.Ranges
			}
			return nil
		}
		err = e.Err
	}
	return nil
}

func notBase64(c rune) bool {
	return !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '+' || c == '/')
}
