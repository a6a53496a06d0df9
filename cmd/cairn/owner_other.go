//go:build !unix

package main

import "cairn/server/config"

// becomeOwner is for systems with root.
func becomeOwner(*config.Config) error { return nil }

// giveToOwner is for systems with root.
func giveToOwner(*config.Config, string) error { return nil }
