//! The burn backends, and the one that this process has selected.
//!
//! A process opens a GPU once, so the selection is made once, before any model is loaded. Without a
//! selected backend, training runs on burn's flex backend and encoders run on the packed engine.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use burn::tensor::Device;
use verdict_config::model::DeviceChoice;

/// Number of padded tokens in the call that a single short text pays for.
pub(crate) const SMALL_CALL_TOKENS: usize = 512;

static SELECTED: OnceLock<Backend> = OnceLock::new();

/// Options of a backend.
#[derive(Debug, Clone, Copy)]
pub struct BackendOptions {
    /// Maximum number of padded tokens in one call of the device, unless a single window has more.
    pub call_tokens_max: usize,
    /// Receiver of the reason why the CPU computes in place of the device.
    pub report_fallback: fn(&str),
}

impl Default for BackendOptions {
    fn default() -> Self {
        Self { call_tokens_max: SMALL_CALL_TOKENS, report_fallback: |_| () }
    }
}

/// A burn backend with its device. Clones share the device and its loss.
#[derive(Debug, Clone)]
pub struct Backend {
    name: &'static str,
    device: Device,
    pub(crate) options: BackendOptions,
    /// Whether calls are padded to a few shapes that are warmed up. A GPU needs that, and flex
    /// stands in for a GPU in tests.
    pub(crate) has_fixed_shapes: bool,
    is_lost: Arc<AtomicBool>,
}

impl Backend {
    fn new(name: &'static str, device: Device) -> Self {
        let options = BackendOptions::default();
        Self { name, device, options, has_fixed_shapes: true, is_lost: Arc::default() }
    }

    /// Returns burn's CPU backend, which is the reference of all engines.
    #[must_use]
    pub fn flex() -> Self {
        Self::new("flex", Device::flex())
    }

    /// Returns burn's older CPU backend.
    #[cfg(feature = "ndarray")]
    #[must_use]
    #[expect(deprecated, reason = "the feature exists to keep this backend available")]
    pub fn ndarray() -> Self {
        Self { has_fixed_shapes: false, ..Self::new("ndarray", Device::ndarray()) }
    }

    /// Selects the device of this process. `auto` takes real GPUs only, and `gpu:N` counts software
    /// drivers after them. Once a backend is selected, further calls change nothing.
    ///
    /// # Errors
    /// A sentence with advice, if the program or the machine does not have the device.
    pub fn select(choice: DeviceChoice, options: BackendOptions) -> Result<(), String> {
        if SELECTED.get().is_some() {
            return Ok(());
        }

        let backend = match choice {
            DeviceChoice::Ndarray => Some(open_ndarray()?),
            _ => open_gpu(choice)?.map(|device| Self::new("wgpu", device)),
        };
        if let Some(backend) = backend {
            SELECTED.get_or_init(|| Self { options, ..backend });
        } else if cfg!(feature = "gpu") && matches!(choice, DeviceChoice::Auto) {
            (options.report_fallback)(
                "no GPU was found: install its driver and the Vulkan loader, or choose `cpu`",
            );
        }
        Ok(())
    }

    /// Returns the selected backend: a GPU or ndarray.
    #[must_use]
    pub fn selected() -> Option<Self> {
        SELECTED.get().cloned()
    }

    /// Returns the name that outputs of this backend carry.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Runs work on the device. If it fails, the device counts as lost and gets no more work. Drivers
    /// report a loss by a panic as well as by an error.
    pub(crate) fn attempt<T>(&self, work: impl FnOnce(&Device) -> Result<T, String>) -> Option<T> {
        if self.is_lost() {
            return None;
        }

        let reason = match catch_unwind(AssertUnwindSafe(|| work(&self.device))) {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(reason)) => reason,
            Err(panic) => panic_message(&*panic).to_owned(),
        };

        let was_lost = self.is_lost.swap(true, Ordering::Relaxed);
        if !was_lost {
            (self.options.report_fallback)(&format!("the device failed: {reason}"));
        }
        None
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    match panic.downcast_ref::<String>() {
        Some(message) => message,
        None => panic.downcast_ref::<&str>().copied().unwrap_or("the driver gave no reason"),
    }
}

/// Returns the device for training, with gradients.
pub fn training_device() -> Device {
    Backend::selected().unwrap_or_else(Backend::flex).device.autodiff()
}

#[cfg(feature = "ndarray")]
fn open_ndarray() -> Result<Backend, String> {
    Ok(Backend::ndarray())
}

#[cfg(not(feature = "ndarray"))]
fn open_ndarray() -> Result<Backend, String> {
    let advice = "build it with `--features ndarray`, or choose `cpu`";
    Err(format!("this program was built without burn-ndarray: {advice}"))
}

#[cfg(not(feature = "gpu"))]
fn open_gpu(choice: DeviceChoice) -> Result<Option<Device>, String> {
    match choice {
        DeviceChoice::Auto | DeviceChoice::Cpu | DeviceChoice::Ndarray => Ok(None),
        DeviceChoice::Gpu(_) => Err(format!(
            "this program was built without GPU support, so it cannot use `{choice}`: build it with \
             `--features gpu`, or choose `cpu`"
        )),
    }
}

#[cfg(feature = "gpu")]
fn open_gpu(choice: DeviceChoice) -> Result<Option<Device>, String> {
    use burn::tensor::DeviceKind;

    const GPUS_OF_A_KIND_MAX: usize = 64;
    let open = |kind| Device::wgpu_options().device_kind(kind).init().ok();
    let kinds = [DeviceKind::DiscreteGpu, DeviceKind::IntegratedGpu, DeviceKind::VirtualGpu];
    let mut real =
        kinds.into_iter().flat_map(|kind| (0..GPUS_OF_A_KIND_MAX).map(kind).map_while(open));
    match choice {
        DeviceChoice::Cpu | DeviceChoice::Ndarray => Ok(None),
        DeviceChoice::Auto => Ok(real.next()),
        DeviceChoice::Gpu(number) => {
            let software = [DeviceKind::Cpu].into_iter().filter_map(open);
            real.chain(software).nth(number.into()).map(Some).ok_or_else(|| {
                format!(
                    "this machine has no `{choice}`: install the GPU's driver and the Vulkan \
                     loader, or choose `cpu`"
                )
            })
        }
    }
}
