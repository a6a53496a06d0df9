package overview

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
)

// reportBytesMax limits a report after decompression.
const reportBytesMax = 16 << 20

// Encode returns the report as JSON for another node. Alarms need one from each node every few seconds, so without
// compression, reports are most of the traffic of an idle cluster.
func (l *NodeReport) Encode(compress bool) ([]byte, error) {
	if !compress {
		return json.Marshal(l)
	}
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	err := errors.Join(json.NewEncoder(w).Encode(l), w.Close())
	return b.Bytes(), err
}

// DecodeReport is the inverse of Encode.
func DecodeReport(b []byte, compressed bool) (*NodeReport, error) {
	l := &NodeReport{}
	if compressed {
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err == nil {
			b, err = io.ReadAll(io.LimitReader(r, reportBytesMax))
		}
		if err != nil {
			return l, err
		}
	}
	return l, json.Unmarshal(b, l)
}
