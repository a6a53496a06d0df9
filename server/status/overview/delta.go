package overview

import (
	"bytes"
	"compress/flate"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"cairn/proto/nodepb"
	"cairn/storage/topology"
)

// ReportDeltas lets nodes send only what has changed in their reports. The alarms need them every few seconds, and an
// idle node's differ in a few timestamps. Both ends keep the last report between them, which is the dictionary for
// compressing the next one. So reports stay exact and current. The zero value is ready for concurrent use.
type ReportDeltas struct {
	mu             sync.Mutex
	sent, received map[topology.NodeID][]byte
}

const (
	dictionaryBytesMax = 32 << 10 // the window of DEFLATE
	dictionariesMax    = 256      // in each direction
)

func dictionaryID(dictionary []byte) []byte {
	sum := sha256.Sum256(dictionary)
	return sum[:12]
}

// swap stores the dictionary for a node, and returns the previous one.
func (d *ReportDeltas) swap(all *map[topology.NodeID][]byte, node topology.NodeID, text []byte) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	previous, known := (*all)[node]
	if *all == nil || (!known && len(*all) >= dictionariesMax) {
		*all = map[topology.NodeID][]byte{}
	}
	(*all)[node] = bytes.Clone(text[:min(len(text), dictionaryBytesMax)])
	return previous
}

// Answer encodes a report for the node that has sent a request with a dictionary's ID.
func (d *ReportDeltas) Answer(caller topology.NodeID, request *nodepb.LookRequest, report *NodeReport) (*nodepb.LookAnswer, error) {
	text, err := json.Marshal(report)
	if err != nil {
		return nil, err
	}
	dictionary := d.swap(&d.sent, caller, text)
	if !bytes.Equal(dictionaryID(dictionary), request.DictionaryId) {
		dictionary = nil // the result can be read with any dictionary
	}
	var b bytes.Buffer
	w, err := flate.NewWriterDict(&b, flate.BestCompression, dictionary)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(text)
	err = errors.Join(err, w.Close())
	return &nodepb.LookAnswer{Delta: b.Bytes()}, err
}

// Ask adds the ID of a dictionary to a request, and returns the function that decodes the node's answer.
func (d *ReportDeltas) Ask(node topology.NodeID, request *nodepb.LookRequest) (decode func(*nodepb.LookAnswer) (*NodeReport, error)) {
	d.mu.Lock()
	dictionary := d.received[node]
	d.mu.Unlock()
	request.DictionaryId = dictionaryID(dictionary)
	return func(answer *nodepb.LookAnswer) (*NodeReport, error) {
		if len(answer.Delta) == 0 {
			return DecodeReport(answer.Json, answer.Gzip)
		}
		text, err := io.ReadAll(io.LimitReader(flate.NewReaderDict(bytes.NewReader(answer.Delta), dictionary), reportBytesMax))
		if err != nil {
			return nil, err
		}
		d.swap(&d.received, node, text)
		return DecodeReport(text, false)
	}
}
