"""Checks what only boto3 notices of a proxy: the case of metadata names, and connections after rejected uploads.

usage: boto3_proxy.py URL PROXY (the keys come from the environment; a bucket with the name of the proxy must exist)
"""
import sys
import boto3, botocore.config

url, proxy = sys.argv[1:]
s3 = boto3.client("s3", endpoint_url=url, config=botocore.config.Config(retries={"max_attempts": 0}))

s3.put_object(Bucket=proxy, Key="named", Body=b"x", Metadata={"owner": "ann"})
got, want = s3.head_object(Bucket=proxy, Key="named")["Metadata"], {"Owner" if proxy == "caddy" else "owner": "ann"}
if got != want:
    sys.exit(f"the metadata is {got}, but the manual says {want}")

for _ in range(6):
    try:
        s3.put_object(Bucket="missing", Key="large", Body=bytes(32 << 20))
    except s3.exceptions.NoSuchBucket:
        continue
    sys.exit("an upload into a missing bucket succeeded")
