package server

import "testing"

func TestPublicURLIsOneThatClientsCanSignFor(t *testing.T) {
	for text, want := range map[string]string{
		" HTTPS://S3.Example.com:443/ ": "https://s3.example.com", "http://nas:8080": "http://nas:8080", "http://[::1]:80": "http://[::1]",
		"s3.example.com": "", "ftp://nas": "", "https://": "", "https://nas/s3": "", "https://ann:secret@nas": "", "https://nas?a": "",
		"http://0.0.0.0:9000": "", "http://:9000": "", "http://nas:": "", "http://nas:99999": "", "https://*.example.com": "", "http://a;b": "",
	} {
		if got, err := parsePublicURL(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q and %v, want %q", text, got, err, want)
		}
	}
}
