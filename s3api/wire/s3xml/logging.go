package s3xml

// Logging is the LoggingEnabled element of a bucket: the destination of its access logs.
type Logging struct {
	Bucket  string
	Prefix  string
	Grants  []Grant
	Format  LogFormat
	Formats bool // the format was specified
}

// LogFormat is the format of the keys of access logs.
type LogFormat string

// Formats: SimplePrefix, and PartitionedPrefix by the time of the events or of the delivery.
const (
	LogSimple     LogFormat = ""
	LogByEvent    LogFormat = "EventTime"
	LogByDelivery LogFormat = "DeliveryTime"
)

// ParseLogging reads a BucketLoggingStatus; nil: nothing is logged. Errors: *SyntaxError.
func ParseLogging(b []byte) (l *Logging, err error) {
	err = document(b, "BucketLoggingStatus", func(r *Reader, name string) error {
		if name != "LoggingEnabled" || l != nil {
			return r.unknown(name)
		}
		l = &Logging{}
		prefix := false
		err := eachChild(r, func(r *Reader, name string) (err error) {
			switch name {
			case "TargetBucket":
				l.Bucket, err = word(r)
			case "TargetPrefix":
				l.Prefix, err = r.Text()
				prefix = true
			case "TargetGrants":
				err = eachChild(r, func(r *Reader, name string) error {
					if name != "Grant" {
						return r.unknown(name)
					}
					if len(l.Grants) == grantsMax {
						return r.exceeds(grantsMax, "grants")
					}
					g, err := parseGrant(r)
					l.Grants = append(l.Grants, g)
					return err
				})
			case "TargetObjectKeyFormat":
				err = l.parseFormat(r)
			default:
				err = r.unknown(name)
			}
			return err
		})
		if err == nil && (l.Bucket == "" || !prefix) {
			err = r.fail("no TargetBucket or TargetPrefix")
		}
		return err
	})
	return l, err
}

func (l *Logging) parseFormat(r *Reader) error {
	return eachChild(r, func(r *Reader, name string) error {
		if name != "SimplePrefix" && name != "PartitionedPrefix" {
			return r.unknown(name)
		}
		if l.Formats {
			return r.fail("%q is a second format", name)
		}
		l.Formats = true
		if name == "PartitionedPrefix" {
			l.Format = LogByEvent
		}
		return eachChild(r, func(r *Reader, inner string) error {
			s, err := word(r)
			if err == nil && (name != "PartitionedPrefix" || inner != "PartitionDateSource" || s != string(LogByEvent) && s != string(LogByDelivery)) {
				err = r.invalid(inner, s, "PartitionDateSource")
			}
			l.Format = LogFormat(s)
			return err
		})
	})
}

// Logging writes the content of a BucketLoggingStatus.
func (w *Writer) Logging(l *Logging) {
	w.Open("LoggingEnabled")
	w.Raw("TargetBucket", l.Bucket)
	w.Text("TargetPrefix", l.Prefix)
	w.Open("TargetObjectKeyFormat")
	if l.Format == LogSimple {
		w.Open("SimplePrefix")
		w.Close("SimplePrefix")
	} else {
		w.Open("PartitionedPrefix")
		w.Raw("PartitionDateSource", string(l.Format))
		w.Close("PartitionedPrefix")
	}
	w.Close("TargetObjectKeyFormat")
	w.Close("LoggingEnabled")
}
