package rpc

import (
	"io"
	"os"
)

// fileSender is a connection that takes bytes from a file without a copy in this process.
type fileSender interface {
	// sendFile sends n bytes at off, and returns how many it has sent. It obeys the write deadline, except while it waits
	// for the disk, and never makes Close wait.
	sendFile(f *os.File, off int64, n int) (int, error)
	// shutdown ends the connection, even during sendFile.
	shutdown()
}

// SendsFiles reports whether AddFile may be used.
func (l *Lane) SendsFiles() bool { return l.files != nil }

// AddFile is Add for n bytes of a file, which count as n in Begin. THEY ARE NOT PROTECTED: the network can read and
// change them. So they must be ciphertext that the receiver authenticates, and the head must tell it to use FillPlain.
// If bytes are inserted or removed, the next head is damaged.
func (l *Lane) AddFile(f *os.File, off int64, n int) error {
	if err := l.send(); err != nil {
		return err
	}
	l.sendingFile.Store(true)
	defer l.sendingFile.Store(false)
	for end := off + int64(n); off < end; {
		admitted, err := l.window.admit(int(end - off))
		if err != nil {
			return err
		}
		err = l.persist(func() (int, error) {
			sent, err := l.files.sendFile(f, off, admitted)
			off, admitted = off+int64(sent), admitted-sent
			return sent, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// FillPlain reads bytes of AddFile into their place. They may be anything. Until must have been called.
func (l *Lane) FillPlain(place []byte) error {
	if len(place) > l.left {
		return errMisread
	}
	l.hurried = true
	if err := l.conn.SetReadDeadline(l.until); err != nil {
		return err
	}
	n := copy(place, l.buf[l.from:l.to]) // these have arrived with the head
	l.from += n
	for n < len(place) {
		got, err := l.receive(place[n:])
		if n += got; err == io.EOF {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	l.left -= n
	return nil
}
