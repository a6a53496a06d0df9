package overview

import (
	"strings"
	"testing"
)

func TestReportsAreCompressedOnlyOnRequest(t *testing.T) {
	sent := &NodeReport{Version: strings.Repeat("v", 1000)}
	for _, compress := range []bool{false, true} {
		b, err := sent.Encode(compress)
		if err != nil || (len(b) < 1000) != compress {
			t.Fatalf("%d bytes, %v; want them compressed: %v", len(b), err, compress)
		}
		if got, err := DecodeReport(b, compress); err != nil || got.Version != sent.Version {
			t.Errorf("got %+v, %v; want the report that was sent", got, err)
		}
	}
}
