package cli

import (
	"io"
	"strings"
	"testing"

	"cairn/server/admin"
)

func TestInterruptedResponsesAreNotBlamedOnAnUnreachableServer(t *testing.T) {
	for _, cause := range []error{&admin.StreamCutError{Err: io.ErrUnexpectedEOF}, &admin.NoResponseError{}} {
		if err := explain(&admin.Client{}, cause); strings.Contains(err.Error(), "cannot reach") {
			t.Errorf("%T is explained as %q, want no claim that the request has not arrived", cause, err)
		}
	}
}
