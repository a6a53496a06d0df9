package rpc

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"
)

func TestFailedWriteEndsTheReadsOfItsConnection(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	if err := near.SetDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	w := &wire{Conn: near, co: &conn{c: &Client{}}}
	w.owed.Store(1) // so that it needs no clock
	if _, err := w.Write([]byte("x")); err == nil {
		t.Fatal("the write succeeds, want a timeout")
	}
	if _, err := near.Read(make([]byte, 1)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a read returns %v, want a closed connection", err)
	}
}
