package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Shared returns the settings that must be equal on all nodes, by their keys. The values reveal no secrets. Nodes of
// different releases compare them, so their form must not change.
func (c *Config) Shared() map[string]string {
	var logins, accounts []string
	for _, l := range c.ConsoleLogins { // the path of the secret may differ
		logins = append(logins, fmt.Sprintf("%q", []string{l.Name, l.Issuer, l.Role, l.Client, l.Scopes}))
	}
	for _, a := range c.Accounts {
		accounts = append(accounts, fmt.Sprintf("%q", []string{a.Name, a.ID, Credentials{a.AccessKey, a.SecretKey}.Mark()}))
	}
	slices.Sort(accounts)
	return map[string]string{
		"accounts":           fingerprint(accounts),
		"compat":             c.Compat,
		"console-login":      fingerprint(logins),
		"default-encryption": c.DefaultEncryption,
		"lifecycle-day":      c.LifecycleDay.String(),
		"object-ownership":   c.ObjectOwnership,
		"region":             c.Region,
		"restore-time-max":   c.RestoreTimeMax.String(),
		"split-load":         strconv.Itoa(c.SplitLoad),
	}
}

func fingerprint(entries []string) string {
	if len(entries) == 0 {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(entries, "\n")))
	return fmt.Sprintf("a list of %d with the checksum %x", len(entries), sum[:4])
}
