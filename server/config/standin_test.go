package config

import (
	"testing"

	"cairn/cluster/controller"
)

func TestStandInGeneratesNoRootCredentials(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{DataDir: dir, StandIn: controller.StandIn{Dir: dir}}
	if _, _, err := cfg.Root(); err == nil {
		t.Error("got credentials from an empty stand-in")
	}
	stored, _, err := EnsureCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	if keys, _, err := cfg.Root(); err != nil || keys != stored {
		t.Errorf("got %v (%v), want the restored credentials", keys, err)
	}
	if err := RetireCredentials(dir, stored); err != nil {
		t.Fatal(err)
	}
	if _, _, err := cfg.Root(); err == nil {
		t.Error("got credentials in place of retired ones")
	}
}
