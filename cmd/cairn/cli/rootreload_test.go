package cli_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestChangedRootCredentialsTakeEffectWithoutARestart(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	mount := func(name, secret string) { // as Kubernetes does
		testkit.Must(t, os.Mkdir(name, 0o700))
		testkit.Must(t, os.WriteFile(name+"/access-key", []byte(name+"\r\n"), 0o600))
		testkit.Must(t, os.WriteFile(name+"/secret-key", []byte(secret), 0o600))
		testkit.Must(t, os.Symlink(name, "next"))
		testkit.Must(t, os.Rename("next", "root"))
	}
	works := func(dir string) bool {
		t.Setenv(config.RootDirVariable, dir)
		code, _, _ := clitest.Run(t.Context(), cli.Deps{Now: time.Now}, "export") // uses S3, IAM and the admin API
		return code == cli.ExitOK
	}
	mount("old", "the-old-secret")
	t.Setenv(config.RootDirVariable, "root")
	serveUntilLogged(t, "msg=serving", "server")
	wait.Until(t, time.Minute, "the first credentials to work", func() bool { return works("old") })

	mount("invalid", "short")
	wait.Until(t, time.Minute, "the reason why the secret is not used", func() bool {
		return strings.Contains(wantExit(t, cli.ExitOK, "workers", "--json"), "cannot use the root credentials")
	})

	mount("new", "the-new-secret")
	wait.Until(t, time.Minute, "the new credentials to work", func() bool { return works("new") })
	t.Setenv(config.RootDirVariable, "old")
	wantExit(t, cli.ExitFailed, "workers")
}
