package config

import (
	"strconv"
	"strings"

	"github.com/alecthomas/kong"
)

// Options give a kong parser the defaults and group titles that the tags of Config refer to, and a parser for
// durations.
func Options() []kong.Option {
	return []kong.Option{
		durations(),
		kong.PostBuild(giveDefaults),
		kong.ExplicitGroups([]kong.Group{
			{Key: "start", Title: "Files and addresses:"},
			{Key: "drives", Title: "Drives and zones:", Description: "A zone is a group of drives that can fail together: a room, a rack, a power line. With three or more zones and the default protection, all classes except ONEZONE_IA survive the loss of any one."},
			{Key: "cluster", Title: "Cluster:", Description: "Several nodes form one store. --node and --zone identify this node; " +
				"docs/start/cluster.md shows how to create a cluster or join one."},
			{Key: "s3", Title: "S3:"},
			{Key: "safety", Title: "Safety:"},
			{Key: "limits", Title: "Limits:", Description: "Examples of sizes: 512M, 10GiB, 1.5T. Examples of durations: 90s, 12h, 7d, 1w."},
			{Key: "log", Title: "Log:"},
		}),
	}
}

// FlagDefaults returns the values of the variables in the tags of Config, such as ${listen}.
func FlagDefaults() kong.Vars {
	d := Default()
	return kong.Vars{
		"data_dir":            d.DataDir,
		"listen":              d.Listen,
		"admin_listen":        d.AdminListen,
		"console_listen":      d.ConsoleListen,
		"zones":               strconv.Itoa(d.Zones),
		"drives_per_zone":     strconv.Itoa(d.DrivesPerZone),
		"region":              d.Region,
		"meta_voters":         strconv.Itoa(d.MetaVoters),
		"reserve":             d.Reserve.String(),
		"drive_rest":          d.DriveRest,
		"max_requests":        strconv.Itoa(d.MaxRequests),
		"split_load":          strconv.Itoa(d.SplitLoad),
		"metrics_buckets":     strconv.Itoa(d.BucketGauges),
		"buffer_bytes":        d.BufferBytes.String(),
		"cache_bytes":         d.CacheBytes.String(),
		"memory_limit":        d.MemoryLimit.String(),
		"shutdown_timeout":    d.ShutdownBound.String(),
		"finalize_after":      d.FinalizeAfter.String(),
		"object_ownership":    d.ObjectOwnership,
		"default_encryption":  d.DefaultEncryption,
		"lifecycle_day":       d.LifecycleDay.String(),
		"restore_time_max":    d.RestoreTimeMax.String(),
		"access_log_every":    d.AccessLogEvery.String(),
		"events_retention":    d.EventsRetention.String(),
		"events_retain_bytes": d.EventsRetainBytes.String(),
		"log_level":           d.LogLevel,
		"log_format":          d.LogFormat,
	}
}

// giveDefaults gives each flag the variables that it uses. Kong would expand all global variables for every flag of
// every command, which takes longer than most commands.
func giveDefaults(k *kong.Kong) error {
	defaults := FlagDefaults()
	return kong.Visit(k.Model, func(node kong.Visitable, next kong.Next) error {
		if flag, ok := node.(*kong.Value); ok {
			for _, after := range strings.Split(flag.Default+flag.Help, "${")[1:] {
				name, _, _ := strings.Cut(after, "}")
				if value, known := defaults[name]; known {
					flag.Tag.Vars = flag.Tag.Vars.CloneWith(kong.Vars{name: value})
				}
			}
		}
		return next(nil)
	})
}
