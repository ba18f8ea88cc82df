"""Calls tenant_service. The build copies this file to the directory that contains the generated Python modules.

    python3 client.py GRPC_IP:PORT TENANT [ITEM...]

Adds the items durably, and then prints the tenant's holder and all of its items.
"""
import sys

import grpc
from tenant_pb2 import AddRequest, ListRequest
from tenant_pb2_grpc import TenantsStub

if len(sys.argv) < 3:
    sys.exit(__doc__)
address, tenant, *items = sys.argv[1:]
service = TenantsStub(grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]))
for item in items:
    service.Add(AddRequest(tenant=tenant, item=item, durable=True))
reply = service.List(ListRequest(tenant=tenant))
print(f"{tenant} is held by {reply.holder}:", *reply.items)
