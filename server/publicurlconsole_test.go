package server_test

import (
	"strings"
	"testing"

	"cairn/server/admin"
)

func TestConsoleNamesThePublicURL(t *testing.T) {
	const public = "https://s3.example.com"
	l := newLab(t)
	l.must(admin.SetPublicURL.Call(t.Context(), l.admin, &admin.PublicURL{URL: public}))
	root := l.browserOf("root")
	for _, text := range []string{
		root.expects(200, "GET", "/api/session", ""),
		root.expects(200, "POST", "/api/share", `{"bucket":"team","key":"a","seconds":60}`),
		root.expects(200, "POST", "/api/admin/v1/users", `{"name":"new","bucket":"team"}`),
	} {
		if !strings.Contains(text, public) {
			t.Errorf("want %s in %s", public, text)
		}
	}
}
