"""Checks an import without cairn's code, with boto3 and its default settings.

usage: witness.py STEP PRODUCT OLD_URL CAIRN_URL

  fill   writes objects to the old store, and records what it returns for them in witness.json
  read   reads from cairn, before the objects are copied
  write  changes objects through cairn
  check  compares both stores with the record. It fails for a difference that report.json does not name
"""
import hashlib, io, json, os, random, sys
from concurrent.futures import ThreadPoolExecutor

import boto3
from botocore.exceptions import BotoCoreError, ClientError

step, product, old_url, new_url = sys.argv[1:]
old, new = (boto3.client("s3", endpoint_url=url) for url in (old_url, new_url))
minio = product == "minio"
pool = ThreadPoolExecutor(8)
# MinIO can end a listing early inside x/data/, because x/data-old/ comes before it.
MANY = [f"x/data-old/{i:04}" for i in range(1100)] + [f"x/data/{i:04}" for i in range(2400)]
# What the step write does, and what clients must see afterwards. None is a delete.
WRITES = {("plain", "replaced"): "new", ("plain", "added"): "new", ("plain", "logs"): "new", ("history", "replaced"): "new",
          ("history", "deleted"): None, ("history", "folder/"): None, ("history", "scratch/k"): None}


def state(store, bucket, key, version=None):
    """Returns all that a client sees of a version, or the error."""
    name = {"Bucket": bucket, "Key": key, **({"VersionId": version} if version else {})}
    try:
        r = store.get_object(**name)
        seen = {field: r.get(field) for field in ("ETag", "ContentType", "CacheControl", "Metadata")}
        seen["data"] = hashlib.md5(r["Body"].read()).hexdigest()
        if bucket != "many":
            seen["tags"] = store.get_object_tagging(**name)["TagSet"]
        return seen
    except ClientError as e:
        return e.response["ResponseMetadata"]["HTTPStatusCode"]
    except BotoCoreError as e:
        return repr(e)


def keys(store, bucket, **options):
    pages = store.get_paginator("list_objects_v2").paginate(Bucket=bucket, **options)
    return [o["Key"] for page in pages for o in page.get("Contents", [])]


def history(store, key):
    page = store.list_object_versions(Bucket="history", Prefix=key)
    return [[(v["VersionId"], v["IsLatest"]) for v in page.get(kind, []) if v["Key"] == key] for kind in ("Versions", "DeleteMarkers")]


def fill():
    written = []

    def put(bucket, key, **options):
        body = b"" if key.endswith("/") else f"{key} {random.random()}".encode()
        written.append((bucket, key, old.put_object(Bucket=bucket, Key=key, Body=body, **{"ContentType": "a/b", **options}).get("VersionId")))

    for bucket in "aaa", "plain", "history", "many", "hidden":
        old.create_bucket(Bucket=bucket)
    put("aaa", "first")
    for key in "a b", "a+b", "a%20b", "100%", "é", "q?x=1&y#z", "<x>&", "dir/x", "dir.x", "dir-x", "dir0", "replaced", "logs/1", "logs/2":
        put("plain", key)
    put("plain", "rich", CacheControl="no-cache", Metadata={"a": "1"}, Tagging="a=b")
    old.upload_fileobj(io.BytesIO(os.urandom(9 << 20)), "plain", "parts", {"ContentType": "a/b"})
    written.append(("plain", "parts", None))
    put("history", "k")
    written[-1] = ("history", "k", "null")
    put("history", "null")
    if minio:  # boto3 does not know this extension
        old.meta.events.register_first("before-call.s3.PutBucketVersioning", exclude_scratch)
    old.put_bucket_versioning(Bucket="history", VersioningConfiguration={"Status": "Enabled"})
    for i in range(8):
        put("history", "k")
        if i % 3 == 0:
            old.delete_object(Bucket="history", Key="k")
    for key in "replaced", "deleted", "undeleted", "tagged", "folder/", "scratch/k":
        put("history", key)
    list(pool.map(lambda key: put("many", key), MANY))
    if minio:  # it serves the first one, and does not list it
        put("hidden", "reports/2025.csv")
        put("hidden", "reports")
    states = pool.map(lambda w: state(old, *w), written)
    json.dump(list(zip(written, states)), open("witness.json", "w"))
    return []


def exclude_scratch(params, **_):
    end = b"</VersioningConfiguration>"
    params["body"] = params["body"].replace(end, b"<ExcludedPrefixes><Prefix>scratch/*</Prefix></ExcludedPrefixes>" + end)


def read():
    found = [("many", None, f"cairn lists {n} keys") for n in [len(keys(new, "many", Prefix="x/"))] if n != len(MANY)]
    for (bucket, key, version), want in json.load(open("witness.json")):
        if bucket in ("plain", "history") and not key.startswith("logs/") and (got := state(new, bucket, key, version)) != want:
            found.append((bucket, key, f"cairn returns {got}, want {want}"))
    return found


def write():
    for (bucket, key), text in WRITES.items():
        if text is None:
            new.delete_object(Bucket=bucket, Key=key)
        else:
            new.put_object(Bucket=bucket, Key=key, Body=text.encode(), ContentType="a/b")
    marker = new.delete_object(Bucket="history", Key="undeleted")["VersionId"]
    new.delete_object(Bucket="history", Key="undeleted", VersionId=marker)
    new.put_object_tagging(Bucket="history", Key="tagged", Tagging={"TagSet": [{"Key": "in", "Value": "cairn"}]})
    return []


def check_version(record):
    (bucket, key, version), want = record
    if (bucket, key) == ("plain", "replaced"):
        return []
    if key == "tagged":
        want["tags"] = [{"Key": "in", "Value": "cairn"}]
    found = []
    if (bucket, key) in WRITES:
        version = version or "null"
    if (got := state(new, bucket, key, version)) != want:
        found.append((bucket, key, f"cairn returns {got} for the version {version}, want {want}"))
    if bucket != "many" and want not in (got := [state(old, bucket, key, v) for v in {version, record[0][2]}]):
        found.append((None, key, f"the old store now returns {got} in {bucket}, want {want}"))  # no report excuses that
    return found


def check():
    found = [d for some in pool.map(check_version, json.load(open("witness.json"))) for d in some]
    for (bucket, key), text in WRITES.items():
        # Only cairn has what the old store cannot take without harm.
        for store in [new] if key in ("logs", "folder/") or minio and key == "scratch/k" else [new, old]:
            got = state(store, bucket, key)
            if got != 404 if text is None else not isinstance(got, dict) or got["data"] != hashlib.md5(text.encode()).hexdigest():
                found.append((bucket, key, f"{store.meta.endpoint_url} returns {got}, want {text}"))
    for key in "k", "null", "tagged":
        if history(new, key) != history(old, key):
            found.append(("history", key, f"cairn has the versions {history(new, key)}, want {history(old, key)}"))
    for bucket in "plain", "many":
        found += [(bucket, key, "only one store lists it") for key in set(keys(new, bucket)) ^ set(keys(old, bucket)) if key != "logs"]
    problems = json.load(open("report.json"))["problems"].get("first", [])
    named = {(p["bucket"], p.get("key")) for p in problems}
    for bucket, key, what in found:
        print("differs:", bucket, key, what)
    return [d for d in found if (d[0], d[1]) not in named and (d[0], None) not in named]


failures = {"fill": fill, "read": read, "write": write, "check": check}[step]()
for failure in failures[:20]:
    print("FAILS:", *failure)
sys.exit(1 if failures else 0)
