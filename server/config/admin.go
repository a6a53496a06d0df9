package config

import (
	"fmt"
	"strings"
)

// LegacyAuth says how to treat releases before 0.5.0, which send and expect secret keys in clear text.
type LegacyAuth string

// The values of LegacyAuth.
const (
	LegacyAccept LegacyAuth = "accept" // the admin address accepts HTTP Basic authentication
	LegacyOff    LegacyAuth = "off"
	LegacySend   LegacyAuth = "send" // like LegacyAccept, and servers of those releases get secrets in clear text
)

// UnmarshalText reads the value of a flag, a variable or the file.
func (l *LegacyAuth) UnmarshalText(text []byte) error {
	switch value := LegacyAuth(strings.ToLower(strings.TrimSpace(string(text)))); value {
	case LegacyAccept, LegacyOff, LegacySend:
		*l = value
		return nil
	}
	return fmt.Errorf("%q is not a valid value: use accept, off or send", text)
}

// AdminURL returns the URL of an admin address, with or without TLS.
func AdminURL(address string, secure bool) string {
	if secure {
		return "https://" + address
	}
	return "http://" + address
}
