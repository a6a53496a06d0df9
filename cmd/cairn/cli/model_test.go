package cli_test

import (
	"slices"
	"testing"

	"cairn/cmd/cairn/cli"
	"cairn/test/model"
	"cairn/test/testkit/tier"
)

func TestEveryCommandThatChangesAStoreHasAnOperationInTheModel(t *testing.T) {
	tier.CI(t)
	modeled := model.Commands()
	for _, command := range cli.ChangingCommands() {
		// dev only starts other processes with the command "server".
		if command != "dev" && !slices.Contains(modeled, command) {
			t.Errorf("want an operation that runs 'cairn %s' in test/model/operations.go: see docs/internals/testing.md", command)
		}
	}
}
