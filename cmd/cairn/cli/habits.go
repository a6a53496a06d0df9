package cli

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"cairn/server/config"
)

// explainHabit names cairn's equivalent of an invalid command line that is usual for MinIO, mc or kubectl. It returns
// nil for all others.
func explainHabit(args []string) error {
	if args[0] == "server" {
		return explainMinIOServer(args[1:])
	}
	for _, habit := range []struct{ commands, advice string }{
		{"mb", "to create a bucket, run 'cairn bucket create NAME'"},
		{"rb", "to delete a bucket, run 'cairn bucket delete NAME'"},
		{"ls", "to list the buckets, run 'cairn bucket list'"},
		{"anonymous", "run 'cairn bucket public NAME' or 'cairn bucket private NAME'"},
		{"cp,mv,rm,cat", "for objects, use aws-cli or rclone, with the variables from 'cairn credentials'"},
		{"alias", "to name a remote store, see 'cairn context --help'"},
		{"context use", "to select a context for this shell, run: export CAIRN_CONTEXT=NAME"},
		{"admin info,cluster status", "run 'cairn status', or 'cairn status --all' for every node"},
	} {
		for command := range strings.SplitSeq(habit.commands, ",") {
			if strings.HasPrefix(strings.Join(args, " ")+" ", command+" ") {
				return fmt.Errorf("unknown command %q: %s", command, habit.advice)
			}
		}
	}
	for _, arg := range args[1:] {
		switch flag, _, _ := strings.Cut(arg, "="); args[0] + " " + flag {
		case "apply -f":
			return errors.New("the file needs no flag: run 'cairn apply FILE'")
		case "apply --dry-run":
			return errors.New("instead of --dry-run, use --plan")
		case "export -o", "export --output":
			return errors.New("export writes to standard output: redirect it with > FILE")
		}
	}
	return nil
}

// explainMinIOServer does not translate the arguments silently: MinIO's usual console port is cairn's admin port, and
// its command line has no place for the data directory.
func explainMinIOServer(args []string) error {
	var advice []error
	var dirs []string
	for i, arg := range args {
		switch name, _, _ := strings.Cut(arg, "="); {
		case name == "--address":
			advice = append(advice, errors.New("instead of --address, use --listen"))
		case name == "--console-address":
			advice = append(advice, errors.New("instead of --console-address, use --console-listen, for example with :9003. Port 9001 is cairn's admin address"))
		case name == "--certs-dir":
			advice = append(advice, errors.New("instead of --certs-dir, use --tls-cert DIR/public.crt --tls-key DIR/private.key"))
		case strings.HasPrefix(arg, "-"), i > 0 && strings.HasPrefix(args[i-1], "-") && !strings.Contains(args[i-1], "="): // a flag or its value
		case strings.Contains(arg, "/"):
			dirs = append(dirs, arg)
		}
	}
	switch {
	case slices.ContainsFunc(dirs, func(dir string) bool { return strings.Contains(dir, "://") }):
		advice = append(advice, errors.New("each node lists only its own drives, with --drive, and joins the cluster with a token: see "+
			"docs/start/cluster.md"))
	case len(dirs) > 1 || len(dirs) == 1 && isMinIORange(dirs[0]):
		advice = append(advice, driveAdvice(dirs...))
	case len(dirs) == 1:
		advice = append(advice, fmt.Errorf("unexpected argument %s, did you mean --data-dir %[1]s?", dirs[0]))
	}
	return errors.Join(advice...)
}

func isMinIORange(path string) bool {
	return strings.Contains(path, "{") && strings.Contains(path, "...")
}

func driveAdvice(dirs ...string) error {
	flags := strings.ReplaceAll("--drive=path="+strings.Join(dirs, " --drive=path="), "...", "..")
	return fmt.Errorf("each drive needs its own --drive. In bash or zsh, write: %s", flags)
}

// rejectMinIORanges rejects a drive such as /mnt/disk{1...4}, unless a directory has that very name.
func rejectMinIORanges(drives []config.DriveSpec) error {
	for _, d := range drives {
		if isMinIORange(d.Path) && !exists(d.Path, "") {
			return driveAdvice(d.Path)
		}
	}
	return nil
}

// warnOfMinIOVariables only warns. If they took effect, an upgrade would change the credentials or drives of a server
// that shares its environment with MinIO.
func warnOfMinIOVariables(logger *slog.Logger, cfg *config.Config) {
	if cfg.RootAccessKey == "" && os.Getenv("MINIO_ROOT_USER") != "" {
		logger.Warn("MINIO_ROOT_USER and MINIO_ROOT_PASSWORD ignored; set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY instead")
	}
	if len(cfg.Drives) == 0 && cfg.DataDir == config.Default().DataDir && os.Getenv("MINIO_VOLUMES") != "" {
		logger.Warn("MINIO_VOLUMES ignored; set CAIRN_DATA_DIR or CAIRN_DRIVES instead")
	}
}
