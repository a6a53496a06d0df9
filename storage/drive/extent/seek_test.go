package extent

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"
)

// failingSeek is a file whose reads work.
type failingSeek struct {
	*bytes.Reader
	err error
}

func (f failingSeek) SeekData(int64) (int64, error) { return 0, f.err }

func TestScanReadsOnIfSeekDataFails(t *testing.T) {
	const salt, at = 7, 4 * windowBytes
	payload := make([]byte, ReleaseBytes)
	header := AppendList(nil, Releases, payload)
	Seal(header, salt, at, 0)
	file := bytes.Join([][]byte{make([]byte, at), header, payload, make([]byte, at)}, nil)
	for _, failure := range []error{syscall.EIO, syscall.EOPNOTSUPP, syscall.ENOMEM} {
		s := NewScanner(failingSeek{bytes.NewReader(file), failure}, salt, FileHeaderBytes, int64(len(file)))
		if frame, err := s.Next(); err != nil || frame.Damage != nil || frame.Off != at {
			t.Errorf("%v: got %+v and %v, want the frame after the hole", failure, frame, err)
		}
		if _, err := s.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("%v: got %v, want the end", failure, err)
		}
	}
}
