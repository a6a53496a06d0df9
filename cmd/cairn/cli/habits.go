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

// habit is the advice for some command lines that cairn does not have.
type habit struct {
	commands string // with commas between them
	advice   string
}

func habits() []habit {
	return []habit{
		{"mb", "to create a bucket, run 'cairn bucket create NAME'"},
		{"rb", "to delete a bucket, run 'cairn bucket delete NAME'"},
		{"ls", "to list the buckets, run 'cairn bucket list'"},
		{"anonymous", "run 'cairn bucket public NAME' or 'cairn bucket private NAME'"},
		{"cp,mv,rm,cat,presign", "for objects, use aws-cli or rclone, with the variables from 'cairn credentials'"},
		{"alias", "to name a remote store, see 'cairn context --help'"},
		{"context use", "to select a context for this shell, run: export CAIRN_CONTEXT=NAME"},
		{"info,admin info,cluster status", "run 'cairn status', or 'cairn status --all' for every node"},
		{"du,bucket du,bucket usage", "to see the size of each bucket, run 'cairn usage'"},
		{"df", "to see the free space, run 'cairn status'"},
		{"quota,quotas,bucket quota", "to see the quotas, run 'cairn limits'. To set one, run 'cairn limits set --bucket NAME --size 1TB'"},
		{"policy,policies,user policy,bucket policy", "to give a user access to a bucket, see 'cairn user create --help'. " +
			"For other policies, see 'cairn apply --help', or use the console or aws-cli"},
		{"join,node add,node join,cluster add,cluster join", "to add a node, see 'cairn cluster token --help'"},
		{"node remove,node rm,node delete,cluster remove,decommission", "to remove a node, see 'cairn cluster leave --help'"},
		{"node,nodes,cluster list,cluster nodes", "to list the nodes, run 'cairn status --all'. To change them, see 'cairn cluster --help'"},
		{"drive add", "to add a drive, list it in the server's configuration or with --drive, and restart the server"},
		{"undelete,undo,bucket undelete,bucket undo", "to bring back deleted objects, see 'cairn bucket restore --help'"},
		{"versioning,bucket versioning", "to change versioning, see 'cairn apply --help', or use the console or aws-cli"},
		{"ilm,tier,lifecycle add,lifecycle set", "to set lifecycle rules, see 'cairn apply --help', or use the console or aws-cli"},
		{"backup status", "'cairn status' says how old the last backup is, and 'cairn backup list' shows all rounds"},
		{"heal,scrub,repair", "cairn repairs data automatically. To check all of it now, run 'cairn verify'"},
		{"start", "to start the server, run 'cairn server'"},
		{"config", "for the settings of the server, see 'cairn server --help'. For those of buckets and users, see 'cairn apply --help'"},
	}
}

// explainHabit names cairn's equivalent of an invalid command line that is usual for MinIO, mc or kubectl, or is a
// likely guess. It returns nil for all others.
func explainHabit(args []string) error {
	if args[0] == "server" {
		return explainMinIOServer(args[1:])
	}
	for _, habit := range habits() {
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
