package apply

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"cairn/s3api/auth/iamapi"
	"cairn/s3api/client"
	"cairn/server/config"
)

func TestInitialPasswordArrivesButIsNotInTheTraffic(t *testing.T) {
	const password = "First-password-1"
	t.Setenv("PASSWORD", password)
	s := startStore(t)
	watched := s
	watched.S3 = client.New(s.S3.Endpoint, config.Default().Region, s.S3.Keys, func(r *http.Request) (*http.Response, error) {
		if r.ContentLength > 0 {
			body, err := io.ReadAll(r.Body)
			if err != nil || bytes.Contains(body, []byte(password)) {
				t.Errorf("got the body %s and the error %v, want no password in it", body, err)
			}
			r.Body = io.NopCloser(bytes.NewReader(body))
		}
		return s.Admin.HTTP.Transport.RoundTrip(r)
	}, time.Now)
	watched.apply(`users: {bob: {}, ann: {initialPassword: {env: PASSWORD}, policies: [AdministratorAccess],
  keys: {annkey: {secret: {env: SECRET}}}}}`)
	s.as("annkey", testSecret).mustIAM("ChangePassword", "OldPassword", password, "NewPassword", "Second-password-2")

	foreign := iamapi.SealPassword("another-secret", password)
	if _, err := s.iam(t.Context(), "CreateLoginProfile", "UserName", "bob", "Password", foreign, iamapi.SealedParameter, "true"); err == nil {
		t.Error("a password that is sealed with another key was accepted, want an error")
	}
}
