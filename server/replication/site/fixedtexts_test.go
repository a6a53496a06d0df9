package site

import "testing"

func TestOtherSitesRecognizeErrOtherStoreInAResponse(t *testing.T) {
	response := &Error{Status: 400, Code: "InvalidRequest", Message: ErrOtherStore.Error()}
	if !IsOtherStore(response) {
		t.Errorf("%q lacks the words %q", response, otherStoreText)
	}
}
