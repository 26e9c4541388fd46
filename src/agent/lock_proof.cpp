#include "agent/lock_proof.h"

#include <algorithm>
#include <utility>

#include "agent/encode.h"
#include "wire/keys.h"

namespace pgdba::agent {

namespace {

LockProof read_answer(const dcs::TxnResult& answer) {
  LockProof out;
  out.header = answer.header;
  out.succeeded = answer.succeeded;
  out.key_absent = !answer.succeeded && !answer.results.empty() && answer.results.front().kvs.empty();
  return out;
}

}  // namespace

Task<Result<LockProof>> prove_lock(dcs::Store& store, std::string prefix, ha::ProveLock proof, BootTime deadline) {
  const std::string leader = prefix + std::string(wire::keys::leader);
  dcs::Txn txn = encode(proof, prefix);
  txn.else_ops.push_back(dcs::Op::range(leader));
  auto answer = co_await store.txn(txn, deadline);
  if (answer) {
    LockProof out = read_answer(*answer);
    out.wrote = out.succeeded;
    co_return out;
  }
  if (!store.no_space()) co_return std::unexpected(std::move(answer.error()));

  txn.then_ops.clear();
  txn.then_ops.push_back(dcs::Op::remove(prefix + "pgdba/none"));
  answer = co_await store.txn(std::move(txn), deadline);
  if (answer) co_return read_answer(*answer);
  if (!store.no_space()) co_return std::unexpected(std::move(answer.error()));

  auto range = co_await store.range_prefix(leader, dcs::Read::linearizable, deadline);
  if (!range) co_return std::unexpected(std::move(range.error()));
  const auto found = std::ranges::find(range->kvs, leader, &dcs::KeyValue::key);
  LockProof out;
  out.header = range->header;
  out.key_absent = found == range->kvs.end();
  out.succeeded = !out.key_absent && found->mod == proof.leader_mod && found->lease == proof.lease;
  co_return out;
}

}  // namespace pgdba::agent
