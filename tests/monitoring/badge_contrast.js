// Returns the badges on the page whose contrast is below 4.5, the minimum in WCAG 2.2, 1.4.3.
export default function findFaintBadges() {
  const canvas = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });

  // Paints the colors on top of each other, and returns the relative luminance of the result.
  function luminance(...colors) {
    for (const color of colors) {
      canvas.fillStyle = color;
      canvas.fillRect(0, 0, 1, 1);
    }
    const [red, green, blue] = [...canvas.getImageData(0, 0, 1, 1).data].map(byte => byte / 255)
      .map(value => value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
  }

  const page = getComputedStyle(document.body).backgroundColor;
  return [...document.querySelectorAll(".badge")].filter(badge => {
    const { color, backgroundColor } = getComputedStyle(badge);
    const pair = [luminance(color), luminance(page, backgroundColor)];
    return (Math.max(...pair) + 0.05) / (Math.min(...pair) + 0.05) < 4.5;
  }).map(badge => badge.className);
}
