#include "agent/hooks/watchdog.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <linux/watchdog.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "net/log.h"
#include "os/clock.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kWatchdogLog = "watchdog";
constexpr Duration kMinKeepaliveInterval = 400ms;

}  // namespace

void Watchdog::configure(const conf::WatchdogSettings& settings, Duration ttl) {
  const Seconds whole = std::chrono::floor<Seconds>(ttl);
  if (settings == settings_ && whole == ttl_) return;
  const bool same_device = settings.device == settings_.device && settings.testing == settings_.testing;
  if (!same_device || settings.mode == conf::WatchdogSettings::Mode::off) {
    if (device_) disarm();
    lacks_magic_close_ = false;
  }
  settings_ = settings;
  ttl_ = whole;
  const Seconds wanted = settings.safety_margin == -1 ? ttl_ / 2 : ttl_ - Seconds(settings.safety_margin);
  timeout_ =
      std::min(std::max(wanted, conf::WatchdogSettings::kMinTimeout), ttl_ - conf::WatchdogSettings::kMinSafetyMargin);
  requested_ = {};
  retry_at_ = {};
  error_.clear();
}

Result<void> Watchdog::check_available() const {
  if (timeout_ < conf::WatchdogSettings::kMinTimeout)
    return fail(Errc::invalid, "ttl must be at least 7 s (pgdba cluster config set ttl=10)");
  if (!device_ && ::access(settings_.device.c_str(), W_OK) != 0) return os::fail_errno(Errc::denied, "no write access");
  return {};
}

void Watchdog::maintain(std::optional<BootTime> deadline) {
  if (settings_.mode == conf::WatchdogSettings::Mode::off || os::boot_now() < retry_at_) return;
  Result<void> result = check_available();
  if (result && deadline) {
    result = keep_alive(*deadline);
    if (!result) retry_at_ = os::boot_now() + ttl_;
  }
  const std::string previous = std::exchange(error_, result ? "" : result.error().text);
  if (result) return;
  if (error_ != previous) log::warning(kWatchdogLog, "{}", problem());
  // A required watchdog keeps running until the core has stopped the primary.
  if (!required()) disarm();
}

Result<void> Watchdog::keep_alive(BootTime deadline) {
  deadline_ = deadline;
  const BootTime now = os::boot_now();
  const Seconds timeout = std::min(timeout_, std::chrono::floor<Seconds>(deadline - now));
  // After ttl is raised, the previous reserve applies until the lock has moved to the longer lease.
  if (!device_ || timeout == timeout_) stop_reserve_ = Duration(timeout_) / 5;
  // Too little time would remain to stop the primary and disarm the device.
  if (timeout < 2 * stop_reserve_) return {};
  const bool was_open = static_cast<bool>(device_);
  if (was_open && requested_ != Seconds{} && expires_ <= deadline) {
    const Duration gain = now + timeout - expires_;
    if (timeout < timeout_ && (gain < 1s || !adjustable_) && now + granted_ > deadline) return {};
    if (timeout == requested_ && gain < kMinKeepaliveInterval) return {};
  }
  // The driver has rounded a shortened timeout up. Another attempt would only postpone the reset.
  if (was_open && timeout < timeout_ && granted_ > requested_ && requested_ != Seconds{}) return {};
  if (!was_open) {
    if (auto opened = open_device(); !opened) return opened;
  }
  if (timeout != requested_) {
    if (auto set = set_timeout(timeout); !set) return set;
  }
  expires_ = now + (required() ? granted_ : std::min(granted_, timeout_));
  if (!was_open) log::info(kWatchdogLog, "{} activated with {} second timeout", settings_.device, granted_.count());
  return send("1");
}

Result<void> Watchdog::open_device() {
  // Opening a FIFO for writing only would depend on a reader.
  const int mode = settings_.testing ? O_RDWR | O_APPEND : O_WRONLY;
  os::Fd device(::open(settings_.device.c_str(), mode | O_NONBLOCK | O_CLOEXEC | O_NOCTTY));
  if (!device) return os::fail_errno(Errc::unavailable, "could not open it");
  watchdog_info info{};
  info.options = WDIOF_SETTIMEOUT | WDIOF_MAGICCLOSE;
  if (!settings_.testing && ::ioctl(device.get(), WDIOC_GETSUPPORT, &info) != 0)
    return os::fail_errno(Errc::invalid, "not a watchdog device");
  lacks_magic_close_ = (info.options & WDIOF_MAGICCLOSE) == 0;
  if (lacks_magic_close_) {
    log::warning(kWatchdogLog,
                 "{} does not support magic close, so the kernel disarms it if the agent crashes or is killed; set "
                 "watchdog.device to a device that supports it, such as softdog, and run: pgdba cluster reload",
                 settings_.device);
  }
  adjustable_ = (info.options & WDIOF_SETTIMEOUT) != 0;
  device_ = std::move(device);
  requested_ = {};
  return {};
}

Result<void> Watchdog::set_timeout(Seconds timeout) {
  int seconds = static_cast<int>(timeout.count());
  if (settings_.testing) {
    if (auto sent = send(fmt::format("Ctimeout={}\n", seconds)); !sent) return sent;
  } else {
    // A driver can reject or round the value, so only the timeout that it reports afterwards counts.
    if (adjustable_) (void)::ioctl(device_.get(), WDIOC_SETTIMEOUT, &seconds);
    if (::ioctl(device_.get(), WDIOC_GETTIMEOUT, &seconds) != 0)
      return os::fail_errno(Errc::invalid, "could not read its timeout");
  }
  granted_ = Seconds(seconds);
  const bool too_short = granted_ < 2 * stop_reserve_;
  if (granted_ > timeout_ || too_short) {
    const std::string text = fmt::format("its timeout is {} s instead of {} s", seconds, timeout_.count());
    if (required() || too_short) return fail(Errc::invalid, text);
    log::warning(kWatchdogLog, "{} may reset the host too late: {}", settings_.device, text);
  }
  requested_ = timeout;
  return {};
}

Result<void> Watchdog::send(std::string_view bytes) {
  if (::write(device_.get(), bytes.data(), bytes.size()) == std::ssize(bytes)) return {};
  return os::fail_errno(Errc::unavailable, "could not write to it");
}

void Watchdog::disarm() {
  const bool may_be_running = std::exchange(inherited_, false) && settings_.mode != conf::WatchdogSettings::Mode::off;
  if (!device_ && !(may_be_running && open_device())) return;
  if (const auto sent = send("V")) {
    log::info(kWatchdogLog, "{} deactivated", settings_.device);
  } else {
    log::error(kWatchdogLog, "{} is still active and may reset the host: {}", settings_.device, sent.error().text);
  }
  device_ = os::Fd();
}

ha::WatchdogState Watchdog::state() const {
  using State = ha::WatchdogState;
  if (settings_.mode == conf::WatchdogSettings::Mode::off) return State::unused;
  if (!error_.empty()) return required() ? State::failed : State::unused;
  return device_ && expires_ <= deadline_ ? State::armed : State::disarmed;
}

std::optional<BootTime> Watchdog::stop_by() const {
  if (!device_) return std::nullopt;
  return expires_ - stop_reserve_;
}

std::string Watchdog::problem() const {
  if (error_.empty()) return {};
  return fmt::format("watchdog {} is not usable{}: {}; correct this, or change watchdog.mode and reload the agent",
                     settings_.device, required() ? ", so this member cannot be the primary" : "", error_);
}

}  // namespace pgdba::agent
