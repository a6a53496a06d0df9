package config

import (
	"strings"
	"testing"
)

// Origins work as people write them, in the file and in the variable.
func TestCompatOriginsAreReadFromFileAndVariable(t *testing.T) {
	t.Setenv("CAIRN_COMPAT", "MinIO ")
	try := func(want string, args ...string) {
		t.Helper()
		if c, err := load(t, args...); err != nil || c.Compat != CompatMinIO || strings.Join(c.DefaultOrigins(), " ") != want {
			t.Errorf("%q: %q %v, want %q", args, c.DefaultOrigins(), err, want)
		}
	}
	try("*")
	try("", "--compat-cors-origins", "off")
	try("https://a.example *", "--config", file(t, "compat-cors-origins: [https://a.example, '*']\n"))
	t.Setenv("CAIRN_COMPAT_CORS_ORIGINS", "https://App.example.com/, http://localhost:*,http://[::1]:3000,")
	try("https://app.example.com http://localhost:* http://[::1]:3000")
}
